public import DependencyEngine
import Utilities

/// An agent's settings, or a part of them such as `settings.http.port`, as the input of a manifold.
///
/// The start function receives the current value. When a reload changes it, the manifold restarts, even if it has failed or runs in a nested
/// engine. Thread-safe.
@dynamicMemberLookup
public struct Setting<Value: Equatable & Sendable>: Input {
    private let read: @Sendable () -> Value
    private let readers: SettingReaders

    /// Creates settings for a test, and a function that changes them as a reload does. That function returns the affected workers.
    public static func make(_ value: Value) -> (settings: Setting, update: @Sendable (Value) async -> [String]) {
        let (current, readers) = (Locked(value), SettingReaders())
        let update = { @Sendable (value: Value) async in
            current.withLock { $0 = value }
            return await readers.restartOutdated()
        }
        return (Setting(read: { current.withLock { $0 } }, readers: readers), update)
    }

    /// The value at this moment. A worker that reads it here is not restarted after a change.
    public var current: Value { self.read() }

    /// A part of the value.
    public subscript<Part>(dynamicMember path: any KeyPath<Value, Part> & Sendable) -> Setting<Part> {
        Setting<Part>(read: { self.current[keyPath: path] }, readers: self.readers)
    }

    /// Always empty, because this input depends on no manifold.
    public var edges: [InputEdge] { [] }

    /// Returns the current value, and records that the manifold uses it.
    @_documentation(visibility: internal)
    public func received(from values: InputValues) throws(InputError) -> Value {
        self.readers.add(values, reading: self.read)
    }
}

/// The manifolds that have received settings at their latest start.
private final class SettingReaders: Sendable {
    private struct Reader {
        weak var engine: Engine?
        let name: String
        let generation: Int
        var isOutdated: [@Sendable () -> Bool] = []
    }

    private let byPath = Locked<[String: Reader]>([:])

    func add<Value: Equatable & Sendable>(_ values: InputValues, reading read: @escaping @Sendable () -> Value) -> Value
    {
        let (engine, name, path, generation) = values.start
        // Read the value under the lock, so that a simultaneous change finds this reader.
        return self.byPath.withLock { readers in
            // Before the dictionary grows, remove the readers of nested engines that have ended.
            if readers.count == readers.capacity { readers = readers.filter { $1.engine != nil } }
            if readers[path]?.generation != generation || readers[path]?.engine !== engine {
                readers[path] = Reader(engine: engine, name: name, generation: generation)
            }
            let value = read()
            readers[path]?.isOutdated.append { read() != value }
            return value
        }
    }

    /// Returns the paths of the affected manifolds.
    func restartOutdated() async -> [String] {
        let outdated = self.byPath.withLock { readers in
            let outdated = readers.filter { $1.engine != nil && $1.isOutdated.contains { $0() } }
            readers = readers.filter { $1.engine != nil && outdated[$0] == nil }
            return outdated
        }
        var restarted: [String] = []
        for readers in Dictionary(grouping: outdated.values, by: { $0.engine.map(ObjectIdentifier.init) }).values {
            restarted += await readers[0].engine?.settingsChanged(for: readers.map { ($0.name, $0.generation) }) ?? []
        }
        return restarted.sorted()
    }
}
