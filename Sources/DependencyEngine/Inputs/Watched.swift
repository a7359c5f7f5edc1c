import HoldfastUtilities

/// A value that can change while it is used, such as a token that is renewed.
///
/// `make` returns a `Watched` and the `Setter` that changes its value. A manifold provides the `Watched`, and other
/// manifolds read `current` or follow `changes()`.
///
/// A `Watched` can be used from any task.
public struct Watched<Value: Sendable>: Sendable {
    /// Changes the value of a `Watched`. A setter can be used from any task.
    public struct Setter: Sendable {
        fileprivate let cell: OutputCell
        /// Makes calls of `set` and `update` run one at a time. The `Bool` is unused. It is not `Void`, because
        /// ThreadSanitizer would then report a false race (Swift 6.3.1).
        private let lock = Locked(false)

        fileprivate init(cell: OutputCell) {
            self.cell = cell
        }

        /// Replaces the value.
        public func set(_ value: Value) {
            // `withLock` returns the old value, so that it is destroyed only after the lock was released. The
            // deinitializer of the old value may call `set` again, which would deadlock if the lock were still held.
            _ = self.lock.withLock { _ in self.cell.setNext(TypedOutput(value)) }
        }

        /// Passes the current value to `change`, and stores the changed value. Other calls of `set` and `update` wait
        /// until `change` has returned. So `change` must not use this setter, because that would deadlock.
        public func update(_ change: (inout Value) -> Void) {
            _ = self.lock.withLock { _ -> (any Output)? in
                guard var value = self.cell.content.value?.value(as: Value.self) else { return nil }
                change(&value)
                return self.cell.setNext(TypedOutput(value))
            }
        }
    }

    private let cell: OutputCell
    private let initial: Value

    /// Creates a `Watched` with this value, and the setter that changes it.
    public static func make(_ value: Value) -> (watched: Watched<Value>, setter: Setter) {
        let cell = OutputCell(name: "watched")
        _ = cell.setNext(TypedOutput(value))
        return (Watched(cell: cell, initial: value), Setter(cell: cell))
    }

    /// The current value.
    public var current: Value { self.cell.content.value?.value(as: Value.self) ?? self.initial }

    /// Returns a sequence of the current value and all later values. A slow reader may miss values, but always receives
    /// the latest one.
    public func changes() -> Changes<Value> {
        let initial = self.initial
        return Changes(cell: self.cell) { ($0.generation, $0.value?.value(as: Value.self) ?? initial) }
    }
}
