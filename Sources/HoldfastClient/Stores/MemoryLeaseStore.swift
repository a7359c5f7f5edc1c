import HoldfastUtilities

/// A `LeaseStore` in the memory of this process, for tests of several contenders. Thread-safe.
///
/// ```swift
/// let first = MemoryLeaseStore()
/// let second = first.makeConnection()
/// // Run one engine with each store. Then:
/// first.isCutOff = true
/// ```
///
/// It never deletes a record, so the first contender gets a lease at once. Leases expire in real time.
public final class MemoryLeaseStore: LeaseStore {
    private struct Shared {
        var records: [String: LeaseRecord] = [:]
        var watches: [Int: (name: String, changes: AsyncStream<Void>.Continuation)] = [:]
        var lastNumber = 0

        func record(of name: String) -> LeaseRecord {
            self.records[name]
                ?? LeaseRecord(holder: nil, instance: "", token: 1, duration: .zero, value: nil, version: "0").released
        }
    }

    private let shared: Locked<Shared>
    private let cutOff = Locked(false)

    /// Creates an empty store.
    public init() { self.shared = Locked(Shared()) }

    private init(shared: Locked<Shared>) { self.shared = shared }

    /// Returns another connection to the same records, which can be cut off separately.
    public func makeConnection() -> MemoryLeaseStore { MemoryLeaseStore(shared: self.shared) }

    /// Whether all calls through this connection fail, as if the network were down.
    public var isCutOff: Bool {
        get { self.cutOff.withLock { $0 } }
        set { self.cutOff.withLock { $0 = newValue } }
    }

    private func connected<Value: Sendable>(_ body: (inout Shared) -> Value) throws -> Value {
        guard !self.isCutOff else { throw LeaseClientError(.unreachable, "the test has cut off this store") }
        return self.shared.withLock { body(&$0) }
    }

    /// Returns the record of a lease. Throws an error while this connection is cut off.
    public func read(_ name: String) throws -> LeaseRecord? { try self.connected { $0.record(of: name) } }

    /// Stores a record if its version is the current one. Throws an error while this connection is cut off.
    public func write(_ record: LeaseRecord, to name: String) throws -> String? {
        try self.connected { shared in
            guard shared.record(of: name).version == record.version else { return nil }
            shared.lastNumber += 1
            var stored = record
            stored.version = "\(shared.lastNumber)"
            shared.records[name] = stored
            for watch in shared.watches.values where watch.name == name { watch.changes.yield() }
            return stored.version
        }
    }

    /// Reports each change at once. Throws an error at the first change after this connection was cut off.
    public func watch(_ name: String, onChange: @escaping @Sendable (LeaseRecord?) -> Void) async throws {
        let (changes, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let number = try self.connected { shared in
            shared.lastNumber += 1
            shared.watches[shared.lastNumber] = (name, continuation)
            return shared.lastNumber
        }
        defer { self.shared.withLock { $0.watches[number] = nil } }
        continuation.yield()
        for await _ in changes { onChange(try self.read(name)) }
    }
}
