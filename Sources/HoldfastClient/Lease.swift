public import FoundationEssentials
import HoldfastHolding
import HoldfastRPC
package import HoldfastWire

/// Identifies a lease by its name, its namespace and its model. A string literal such as `"db"` also creates a `Lease`,
/// in the default namespace.
///
/// Like the cluster, and unlike `String`, this type compares names by their bytes. So two Unicode forms of a name
/// identify two leases.
public struct Lease: Hashable, Sendable, CustomStringConvertible, ExpressibleByStringInterpolation {
    /// The name. It must have 1 to 512 bytes.
    public var name: String
    /// The namespace of the name. Leases with the same name in different namespaces are independent.
    public var namespace: String
    /// The name or UUID of the model that the lease belongs to, or `nil` for the model in the client's configuration.
    public var model: String?

    /// Creates the identifier of a lease. This has no effect on the cluster.
    public init(_ name: String, namespace: String = "lease", model: String? = nil) {
        self.name = name
        self.namespace = namespace
        self.model = model
    }

    /// Creates the identifier of a lease in the default namespace.
    public init(stringLiteral name: String) { self.init(name) }

    /// The name of the lease, without its namespace and model.
    public var description: String { self.name }

    /// Whether the names and the namespaces have the same bytes, and `model` is the same. Two values that name one
    /// model in different ways are not equal.
    public static func == (left: Lease, right: Lease) -> Bool {
        left.name.utf8.elementsEqual(right.name.utf8) && left.namespace.utf8.elementsEqual(right.namespace.utf8)
            && left.model == right.model
    }

    /// Returns the lease as JSON, with additional members. Members that are `nil` are omitted.
    func json(_ members: KeyValuePairs<String, JSONValue?> = [:]) -> JSONObject {
        var json = JSONObject(capacity: members.count + 5)
        json.append("lease", .string(self.name))
        json.append("namespace", .string(self.namespace))
        if let model = self.model { json.append("model", .string(model)) }
        for (key, value) in members { if let value { json.append(key, value) } }
        return json
    }
}

/// Whether an operation was applied.
@nonexhaustive public enum LeaseOutcome: String, Sendable, Hashable, Codable, CaseIterable {
    /// The operation was applied.
    case applied
    /// The operation was not applied, because another holder has the lease.
    case held
    /// The cluster rejected the operation, because it is overloaded or has reached a limit. `LeaseResult.retryAfter`
    /// can contain the time to wait before another attempt.
    case refused
    /// The operation was not applied, and will not be applied unless you repeat it. `LeaseResult.reason` contains the
    /// reason.
    case never
    /// The operation may have been applied. To find out, call `LeaseClient.resolve`, or repeat the operation with the
    /// same id.
    case unknown
}

/// The result of a claim, an extension, a revocation, a pin or an unpin.
public struct LeaseResult: Sendable, Hashable {
    /// The lease that the operation was for.
    public var lease: Lease
    /// Whether the operation was applied.
    public var outcome: LeaseOutcome
    /// The holder of the lease. With the outcome `held`, this is the other holder that has the lease. The text is empty
    /// if the operation was applied, but its holder has lost the lease since then.
    public var holder: String?
    /// The instance of `holder`, if it has one. See `ClaimRequest.instance`.
    public var instance: String?
    /// The fencing token of `holder`: a number that is larger for each new holder. A resource that the lease protects
    /// can use it to reject requests of earlier holders. Extensions do not change the token.
    public var token: UInt64?
    /// The time until the lease expires, measured when the controller answered.
    public var expiresIn: Duration?
    /// How long to wait after the creation of `operation` before extending the lease, as recommended by the cluster.
    /// During an overload, the cluster can grant a lease for longer than requested, and this time is then longer too.
    public var renewAfter: Duration?
    /// The time from the answer until other clients renew their leases too.
    var sharedRenewal: Duration?
    /// The version of the holder's session, if the lease is a session or belongs to one. The version increases whenever
    /// the session loses one of its leases, unless the holder itself has revoked that lease. See `LeaseSession`.
    var sessionVersion: Int64 = 0
    /// Whether another holder has the lease and the lease is pinned, so that it does not expire.
    var isPinned = false
    /// Whether the operation had a fencing token from before the cluster was restored.
    var isRestored = false
    /// The holder can rely on the lease until this time, even if it loses its connection to the cluster. Only set if a
    /// claim or an extension was granted.
    public var safeUntil: ContinuousClock.Instant?
    /// Why the operation was not applied, or why its outcome is unknown. Controllers return one word, such as
    /// `try-again`, `overloaded` or `not-held`. If no controller responded, this is the error message of the client. If
    /// the operation was applied, this is `nil`, `revoked` or `revoking`.
    public var reason: String?
    /// The controller's error message, if the operation is not valid or the cluster has reached a limit.
    public var error: String?
    /// The recommended time to wait before another attempt.
    public var retryAfter: Duration?
    /// The operation's id.
    public var operation: OperationID

    /// Creates a result. All properties without a parameter are `nil`.
    public init(_ lease: Lease, _ outcome: LeaseOutcome, operation: OperationID, reason: String? = nil) {
        self.lease = lease
        self.outcome = outcome
        self.operation = operation
        self.reason = reason
    }

    /// Reads a result as the method `Claim` and similar methods of the API return it.
    package init(_ json: JSONValue, of lease: Lease, _ operation: OperationID) throws(LeaseClientError) {
        if let error = json["error"] {
            self.init(lease, .never, operation: operation, reason: "invalid")
            self.error = error["message"]?.string ?? "rejected without a reason"
            return
        }
        guard let outcome = json["outcome"]?.string.flatMap(LeaseOutcome.init) else {
            throw .unknownReply("a result has no outcome")
        }
        self.init(lease, outcome, operation: operation, reason: json["reason"]?.string)
        self.holder = json["holder"]?.string
        self.instance = json["instance"]?.string
        self.token = json["token"]?.int.flatMap { UInt64(exactly: $0) }
        self.expiresIn = json["expires-in-ms"]?.int.map { .milliseconds($0) }
        self.sharedRenewal = json["shared-renewal-in-ms"]?.int.map { .milliseconds($0) }
        self.renewAfter = json["next-renewal-in-ms"]?.int.map { .milliseconds($0) }
        self.retryAfter = json["retry-after-ms"]?.int.map { .milliseconds($0) }
        self.sessionVersion = json["session-version"]?.int ?? 0
        self.isPinned = json["pinned"] == true
        self.isRestored = json["restored"] == true
        self.error = json["message"]?.string
    }

    /// Explains to users why the operation was not applied.
    package var explanation: String {
        switch self.reason {
        case "not-held" where self.isRestored:
            "the cluster was restored from a backup, which has ended this tenure: stop the work, and then release the lease without a token"
        case "not-held": "this holder does not have the lease: it is free, or has another holder, instance or token"
        case "revoking": "an operator or a candidate has requested the lease; finish your work and release it"
        case "try-again", "not-leader", "stopping": "no leader can be reached"
        case "expired", "deadline-exceeded": "the cluster did not answer in time"
        case "overloaded": "the cluster is overloaded"
        default: self.error ?? self.reason ?? "no reason given"
        }
    }

    /// Returns this result, or throws an error if the request was not valid.
    package func validated() throws(LeaseClientError) -> LeaseResult {
        // Throw only for the outcome `never`, which with an `error` means an invalid request. A valid request also gets
        // an `error` if the cluster has reached a limit, but its outcome is `refused`.
        if let error = self.error, self.outcome == .never { throw LeaseClientError(.notValid, error) }
        return self
    }

    /// Sets `safeUntil` if the lease was granted and has not expired. Does nothing if the operation's id was created
    /// from text, because the time of the first attempt is then unknown.
    mutating func setSafeUntil(requested: Duration) {
        guard self.outcome == .applied, self.token != nil, let created = self.operation.created,
            let remaining = self.expiresIn, remaining > .zero
        else { return }
        // Normally, rely on the lease for at most the requested duration. But the cluster can deliberately grant more
        // time, for example during an overload. It has done so if `renewAfter` is more than half the requested
        // duration. In that case, rely on the granted time.
        let isLonger = self.renewAfter.map { $0 > requested / 2 } ?? false
        self.safeUntil = created + safeTime(ofGranted: isLonger ? remaining : min(requested, remaining))
    }
}

/// The holder of a lease, and the remaining time.
public struct LeaseStatus: Sendable, Hashable {
    /// A client that waits for the lease.
    public struct Candidate: Sendable, Hashable {
        /// The name under which the candidate would hold the lease.
        public var holder: String
        /// The candidate's instance, if it has one. See `ClaimRequest.instance`.
        public var instance: String?
        /// The candidate's priority, from 0 to 100.
        public var priority: Int
    }

    /// The lease.
    public var lease: Lease
    /// The holder, or `nil` if the lease is free.
    public var holder: String?
    /// The instance of the holder, if it has one. See `ClaimRequest.instance`.
    public var instance: String?
    /// The text that the holder has published, if any. See `ClaimRequest.value`.
    public var value: String?
    /// The position of this status in the sequence of lease changes. Pass it as `WatchQuery.after` to receive all later
    /// changes of the lease.
    public var cursor: String?
    /// The fencing token of the current holder.
    public var token: UInt64?
    /// The time until the lease expires, measured when the controller answered.
    public var expiresIn: Duration?
    /// Whether the lease is pinned. A pinned lease does not expire.
    public var isPinned = false
    /// How many clients wait for the lease as candidates; see `ClaimRequest.priority`. Always 0 in the results of
    /// `LeaseClient.list`.
    public var candidates = 0
    /// The first ten candidates, in the order in which they would get the lease. Empty in the results of
    /// `LeaseClient.list`, and if one call of `check` has more than 64 leases.
    public var firstCandidates: [Candidate] = []
    /// The version of the session to which the lease belongs; see `LeaseResult.sessionVersion`. 0 if the lease is not
    /// in a session.
    var sessionVersion: Int64 = 0
    /// Whether the lease was revoked, and becomes free when its holder has stopped or its time has passed.
    package var isRevoking: Bool = false
    /// Whether the lease has the holder and the fencing token that the `CheckRequest` expects. If the request names
    /// neither, this is true for every held lease.
    public var matches = false

    /// Creates the status of a free lease.
    public init(_ lease: Lease) { self.lease = lease }

    init(_ json: JSONValue, of lease: Lease, cursor: String?) throws(LeaseClientError) {
        if let error = json["error"] { throw LeaseClientError(item: error) }
        self.lease = lease
        self.holder = json["holder"]?.string
        self.instance = json["instance"]?.string
        self.token = json["token"]?.int.flatMap { UInt64(exactly: $0) }
        self.expiresIn = json["expires-in-ms"]?.int.map { .milliseconds($0) }
        self.value = json["value"]?.string
        self.cursor = cursor
        self.isPinned = json["pinned"]?.bool ?? false
        self.isRevoking = json["revoking"]?.bool ?? false
        self.sessionVersion = json["session-version"]?.int ?? 0
        self.candidates = json["candidates"]?.int.flatMap { Int(exactly: $0) } ?? 0
        self.firstCandidates = (json["first-candidates"]?.array ?? []).map {
            Candidate(
                holder: $0["holder"]?.string ?? "",
                instance: $0["instance"]?.string,
                priority: Int($0["priority"]?.int ?? 0)
            )
        }
        self.matches = json["matches"]?.bool ?? false
    }
}

/// One uninterrupted holding of a lease, from its grant to its end.
public struct Tenure: Sendable, Hashable {
    /// Why a tenure ended.
    @nonexhaustive public enum End: String, Sendable, Hashable, Codable, CaseIterable {
        /// The holder did not extend the lease in time.
        case expired
        /// The holder or an operator revoked the lease.
        case revoked
    }

    /// The name of the holder.
    public var holder: String
    /// The instance of the holder, if it had one. See `ClaimRequest.instance`.
    public var instance: String?
    /// The fencing token.
    public var token: UInt64
    /// When the tenure began, according to the clock of the leader. `nil` if the cluster does not store this any more.
    public var start: Date?
    /// When the tenure ended, according to the clock of the leader. `nil` if it has not ended.
    public var end: Date?
    /// Why the tenure ended. `nil` if it has not ended.
    public var reason: End?
    /// Whether the holder gave the lease up by itself. False if the lease has expired, if an operator has revoked it,
    /// or if a candidate with a higher priority has requested it (a hand-over).
    public var isReleased: Bool

    init(_ json: JSONValue) throws(LeaseClientError) {
        guard let holder = json["holder"]?.string, let token = json["token"]?.int.flatMap({ UInt64(exactly: $0) })
        else {
            throw .unknownReply("a tenure has no holder or no token")
        }
        self.holder = holder
        self.instance = json["instance"]?.string
        self.token = token
        func date(_ key: String) -> Date? { json[key]?.int.map { Date(timeIntervalSince1970: Double($0) / 1_000) } }
        self.start = date("start-ms")
        self.end = date("end-ms")
        self.reason = json["reason"]?.string.flatMap(End.init)
        self.isReleased = json["released"] == true
    }
}

extension LeaseClientError {
    /// Creates the error for one lease of a call. A call can contain several leases, and each of them can fail
    /// separately.
    init(item error: JSONValue) {
        let message = error["message"]?.string ?? "rejected without a reason"
        self.init(.notValid, message, protocolCode: error["code"]?.string)
    }
}
