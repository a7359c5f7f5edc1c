import HoldfastUtilities

/// Collects values from any thread.
final class Recorder<Value: Sendable>: Sendable {
    private let box = Locked<[Value]>([])

    var values: [Value] { self.box.withLock { $0 } }

    func append(_ value: Value) { self.box.withLock { $0.append(value) } }
}
