import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

/// A request to claim a lease, or to extend it.
public struct ClaimRequest: Sendable, Hashable {
    /// The lease.
    public var lease: Lease
    /// The name of the holder.
    public var holder: String
    /// Distinguishes programs that use the same name. Only the program that has claimed the lease with this instance
    /// can extend or revoke it. `nil` if the name alone identifies the holder. All programs with this name then share
    /// the lease.
    public var instance: String?
    /// The fencing token of the lease to extend. If the lease has another token now, the extension has no effect. `nil`
    /// if the token does not matter. Claims ignore this value.
    public var token: UInt64?
    /// The duration of the lease, from 2 s to 24 h.
    public var duration: Duration
    /// If this is set and another holder has the lease, the client becomes a *candidate* for the duration of the claim.
    /// When the lease becomes free, the candidate with the highest priority gets it. If several have the same priority,
    /// the one that has waited longest gets it. The priority can be 0 to 100. Extensions ignore this value.
    ///
    /// To remain a candidate, repeat the claim with a new id. To withdraw, revoke the lease as the same holder.
    public var priority: Int?
    /// Asks the current holder to give up the lease if its priority is lower. The holder can then no longer extend the
    /// lease, and keeps it until the granted time has passed. Requires a priority of at least 1. Extensions ignore this
    /// value.
    public var requestsHandover = false
    /// A text that other clients can read during the tenure, for example the holder's address. Only the claim that
    /// begins the tenure sets the value. If the holder claims again with another value, the claim succeeds with the
    /// reason `value-unchanged`, and the old value stays. Holder, instance and value can have at most 510 bytes
    /// together, and must not contain control characters.
    public var value: String?
    /// Whether the lease lasts as long as the session of `instance`. `duration` is then the duration of the session.
    var isInSession = false
    /// The fencing token of the current holder, if this is a standby claim. A standby claim keeps the client in the
    /// queue of candidates for a long time, but only while that holder has the lease; see
    /// `LeaseHolding.Request.standby`.
    package var standbyToken: UInt64?
    /// Whether the request may be delayed briefly, to be sent together with others; see `LeaseHolding.Attempt.mayWait`.
    var mayWait = false
    /// The id of the operation. All attempts of the same operation must use the same id.
    public var operation: OperationID

    /// Creates a request. To repeat an earlier operation, pass the id of that operation.
    public init(
        _ lease: Lease,
        holder: String,
        instance: String? = nil,
        token: UInt64? = nil,
        for duration: Duration,
        priority: Int? = nil,
        operation: OperationID = .init()
    ) {
        self.lease = lease
        self.holder = holder
        self.instance = instance
        self.token = token
        self.duration = duration
        self.priority = priority
        self.operation = operation
    }
}

/// A request to revoke a lease.
public struct RevokeRequest: Sendable, Hashable {
    /// The lease.
    public var lease: Lease
    /// The name of the holder, if the holder itself gives up the lease. The lease then becomes free immediately. An
    /// operator can pass `nil` to revoke the lease of any holder. In that case, the lease becomes free when the time
    /// that was granted to the holder has passed.
    public var holder: String?
    /// The instance with which the lease was claimed, if there was one. See `ClaimRequest.instance`.
    ///
    /// `HeldLease.instance` can have a private part, which reads such as `LeaseClient.check` do not show. Without that
    /// part, the revoke has the same effect as one without a `holder`, but only if this instance holds the lease.
    public var instance: String?
    /// The fencing token of the lease to revoke. If the lease has another token now, it is not revoked. `nil` if the
    /// token does not matter.
    public var token: UInt64?
    /// Whether the lease becomes free immediately even if the revoke does not come from its holder. This is dangerous,
    /// because the previous holder can still be active when another client gets the lease.
    public var force: Bool
    /// The id of the operation. All attempts of the same operation must use the same id.
    public var operation: OperationID

    /// Creates a request. To repeat an earlier operation, pass the id of that operation.
    public init(
        _ lease: Lease,
        holder: String? = nil,
        instance: String? = nil,
        token: UInt64? = nil,
        force: Bool = false,
        operation: OperationID = .init()
    ) {
        self.lease = lease
        self.holder = holder
        self.instance = instance
        self.token = token
        self.force = force
        self.operation = operation
    }
}

/// A request to pin a lease, so that it does not expire, or to unpin it.
public struct PinRequest: Sendable, Hashable {
    /// The lease.
    public var lease: Lease
    /// The name of the client that pins the lease. By default, this is the name of the account. Several clients can pin
    /// the same lease. It stays pinned until each of them has removed its pin.
    public var entity: String?
    /// Whether to remove the pins of all clients. Use this only to unpin a lease.
    public var force: Bool
    /// The id of the operation. All attempts of the same operation must use the same id.
    public var operation: OperationID

    /// Creates a request. To repeat an earlier operation, pass the id of that operation.
    public init(_ lease: Lease, entity: String? = nil, force: Bool = false, operation: OperationID = .init()) {
        self.lease = lease
        self.entity = entity
        self.force = force
        self.operation = operation
    }
}

/// One operation, such as a claim. A call to a controller can contain several operations.
protocol LeaseRequest: Sendable {
    var lease: Lease { get }
    var operation: OperationID { get }
    /// The duration of a claim or an extension. `nil` for other operations.
    var requestedDuration: Duration? { get }
    /// Returns the operation as JSON for a method of the API, without its id.
    func json(for method: String) -> JSONObject
}

extension LeaseRequest {
    /// Returns the operation with its id and its time limit, as an item of a call.
    func item(for method: String, timeout: Duration, now: GlobalTimeEstimate) -> JSONValue {
        var item = self.json(for: method)
        item.append("operation-id", .string(self.operation.text))
        if let limit = self.operation.limit(timeout: timeout, now: now) { item.append("not-after-ms", .int(limit)) }
        return .object(item)
    }
}

extension JSONValue {
    static func token(_ token: UInt64?) -> JSONValue? { token.map { .int(Int64(clamping: $0)) } }

    static func shownPart(of instance: String?) -> JSONValue? {
        instance.map { .string(PrivateInstance.shownPart(of: $0)) }
    }
}

extension ClaimRequest: LeaseRequest {
    var requestedDuration: Duration? { self.duration }

    func json(for method: String) -> JSONObject {
        let isClaim = method == "Claim"
        return self.lease.json([
            "holder": .string(self.holder), "instance": .shownPart(of: self.instance),
            "duration-ms": self.isInSession ? nil : .int(max(self.duration.wholeMilliseconds, 0)),
            "token": .token(isClaim ? self.standbyToken : self.token), "session": self.isInSession ? true : nil,
            "priority": isClaim ? self.priority.map { .int(Int64($0)) } : nil,
            "hand-over": isClaim && self.requestsHandover ? true : nil,
            "value": isClaim ? self.value.map { .string($0) } : nil,
        ])
    }
}

extension RevokeRequest: LeaseRequest {
    var requestedDuration: Duration? { nil }

    func json(for method: String) -> JSONObject {
        self.lease.json([
            "holder": self.holder.map { .string($0) }, "instance": self.instance.map { .string($0) },
            "token": .token(self.token), "force": self.force ? true : nil,
        ])
    }
}

extension PinRequest: LeaseRequest {
    var requestedDuration: Duration? { nil }

    func json(for method: String) -> JSONObject {
        self.lease.json(["entity": self.entity.map { .string($0) }, "force": self.force ? true : nil])
    }
}
