/// What a `LeaseStore` keeps for one lease. A store must return these values as they were written.
public struct LeaseRecord: Sendable, Hashable {
    /// The name of the holder, or nil if the lease was released, which also sets `duration` to one second.
    public var holder: String?
    /// Distinguishes the holder from others with the same name.
    public var instance: String
    /// The fencing token of the latest holder. A record without a holder and with the token 0 has never been held.
    public var token: UInt64
    /// How long the record must stay unchanged until another contender may take the lease.
    public var duration: Duration
    /// The text that the holder publishes; see `Contender.value`.
    public var value: String?
    /// The version that the store has given to this record. In a write, it is the version to replace, or nil if there
    /// must be no record yet.
    public var version: String?
    /// The part of the stored object that each write of a holder changes, if others can change the rest.
    var signOfLife: String?

    /// Creates a record.
    public init(holder: String?, instance: String, token: UInt64, duration: Duration, value: String?, version: String?)
    {
        (self.holder, self.instance, self.token) = (holder, instance, token)
        (self.duration, self.value, self.version) = (duration, value, version)
    }
}

extension LeaseRecord {
    /// A release writes this duration, as client-go does. That tells it from an edit that has only removed the holder.
    static let durationOfRelease: Duration = .seconds(1)

    var isReleased: Bool { self.holder == nil && self.duration == Self.durationOfRelease }

    func isHeld(by instance: String) -> Bool { self.holder != nil && self.instance == instance }

    /// The record after a release. It keeps the token, so that the next one is larger.
    var released: LeaseRecord {
        var record = self
        (record.holder, record.value, record.duration) = (nil, nil, Self.durationOfRelease)
        return record
    }
}

/// A database in which an `Election` keeps its lease, instead of a cluster of Holdfast. `docs/leases/stores.md` is the
/// guide.
///
/// A store needs no clock, and knows no rule of leases. It must never lose a confirmed write, and must never use a
/// version twice, even after a record was deleted. A read may return an outdated record.
///
/// Each call runs on a thread of its own, so it may block. A call that takes too long is cancelled, and the library
/// goes on without its result. The library retries after all errors, except for a `LeaseClientError` with the code
/// `configuration`, `notValid` or `unauthorized` while it waits for the lease.
public protocol LeaseStore: Sendable {
    /// Returns the record of a lease with its version, or nil if the store has no such record.
    func read(_ name: String) async throws -> LeaseRecord?

    /// Stores `record` in one atomic step, if the stored version is `record.version`.
    ///
    /// - Returns: The new version, or nil if the stored record has another version.
    func write(_ record: LeaseRecord, to name: String) async throws -> String?

    /// Calls `onChange` with the current record, and again after each change, until the task is cancelled.
    ///
    /// This method may miss changes, and may end at any time. The library then calls it again. The default
    /// implementation reads the record once a second.
    func watch(_ name: String, onChange: @escaping @Sendable (LeaseRecord?) -> Void) async throws
}

extension LeaseStore {
    /// Reads the record once a second.
    ///
    /// - Throws: The errors of `read`, or `CancellationError`.
    public func watch(_ name: String, onChange: @escaping @Sendable (LeaseRecord?) -> Void) async throws {
        while true {
            onChange(try await self.read(name))
            try await ClientLoop.deadlines.sleep(for: .seconds(1))
        }
    }
}
