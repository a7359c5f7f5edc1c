import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

/// The limits for the parameters of API calls. The limits that every replica checks are in `LeaseLimits`.
enum LeaseCallLimits {
    static let itemsPerCall = 1_000
    /// The allowed length of a name, in bytes. This applies to leases, namespaces, models, holders, and entities that
    /// pin a lease.
    static let nameBytes = 1...LeaseLimits.nameBytes
    static let durationMilliseconds =
        Int64(LeaseLimits.durationMilliseconds.lowerBound)...Int64(LeaseLimits.durationMilliseconds.upperBound)
    static let timeoutMilliseconds: ClosedRange<Int64> = 1...60_000
    static let waitMilliseconds: ClosedRange<Int64> = 1...3_600_000
    static let defaultTimeoutMilliseconds: Int64 = 5_000
    static let defaultWatchMilliseconds: Int64 = 30_000
    static let listItems: ClosedRange<Int64> = 1...10_000
    /// The size in bytes at which a response to `List` is cut off. The remaining leases go on the next page.
    static let listBytes = 1 << 20
    /// The size in bytes at which a response to `Watch` is cut off.
    static let watchBytes = 256 << 10
    /// This many bytes of each response to `Watch` do not count against the account's rate limit for reads. While the
    /// account exceeds that limit, responses are cut off at this size.
    static let freeWatchBytes = 2 << 10
    static let defaultListItems: Int64 = 1_000
    /// The largest allowed fencing token, and the largest allowed global time in milliseconds. Some JSON readers do not
    /// represent larger whole numbers exactly.
    static let largestInteger: Int64 = (1 << 53) - 1
    static let defaultNamespace = "lease"
}

/// The parameters of a bulk call: a list of items, and a time-out for the whole call. Each item names a lease.
struct BulkParameters: Sendable {
    var items: [JSONValue]
    var timeout: Duration

    init(
        _ parameters: JSONValue,
        timeouts: ClosedRange<Int64> = LeaseCallLimits.timeoutMilliseconds
    ) throws(RPCFailure) {
        let fields = try Fields(parameters, knowing: ["leases", "timeout-ms"])
        self.timeout = try fields.timeout(in: timeouts)
        self.items = try fields.list("leases", atMost: LeaseCallLimits.itemsPerCall)
    }
}

/// The parameters that the methods `List` and `Watch` of the `Lease` facade have in common.
struct PageParameters: Sendable {
    let fields: Fields
    let namespace: String?
    let model: String
    let prefix: String
    let limit: Int
    let timeout: Duration

    init(
        _ call: FacadeCall,
        timeouts: ClosedRange<Int64>,
        defaultTimeout: Int64,
        unit: String,
        knowing more: [String] = []
    ) throws(RPCFailure) {
        let fields = try Fields(
            call.parameters,
            knowing: more + ["namespace", "model", "prefix", "after", "limit", "timeout-ms"]
        )
        self.fields = fields
        self.timeout = try fields.timeout(in: timeouts, default: defaultTimeout)
        self.namespace = try fields.text("namespace", bytes: LeaseCallLimits.nameBytes)
        self.model = try call.client.models.uuid(in: fields)
        self.prefix = try fields.text("prefix", bytes: 0...LeaseCallLimits.nameBytes.upperBound) ?? ""
        self.limit = Int(
            try fields.whole("limit", in: LeaseCallLimits.listItems, unit: unit) ?? LeaseCallLimits.defaultListItems
        )
    }
}

/// One item of a bulk call, with the key of its lease and its other fields.
struct LeaseItem: Sendable {
    let key: LeaseKey
    let fields: Fields

    /// Reads the key of the lease, and checks that all fields are allowed.
    ///
    /// - Parameters:
    ///   - known: the fields that are allowed in addition to `lease`, `namespace` and `model`.
    ///   - models: the client's models. Throws if the item names another one.
    init(_ value: JSONValue, knowing known: [String] = [], models: ModelAccess) throws(RPCFailure) {
        let known = ["lease", "namespace", "model"] + known
        let fields = try Fields(value, knowing: known, of: "an item of \"leases\"")
        self.key = try fields.leaseKey(models: models)
        self.fields = fields
    }

    func duration() throws(RPCFailure) -> UInt64 {
        let range = LeaseCallLimits.durationMilliseconds
        guard let value = try self.fields.whole("duration-ms", in: range, unit: "milliseconds") else {
            throw .notValid("\"duration-ms\" is required")
        }
        return UInt64(value)
    }

    func holder() throws(RPCFailure) -> Holder {
        Holder(
            try self.fields.holderName(),
            instance: try self.instance(),
            value: try self.fields.holderPart("value")
        )
    }

    /// The instance as the cluster stores it, which is without its private part.
    func instance() throws(RPCFailure) -> String? {
        try self.fields.holderPart("instance").map(PrivateInstance.shownPart(of:))
    }

    /// Whether the item's instance needs a private part for a release, and does not have the right one.
    var lacksPrivatePart: Bool { self.fields.raw("instance")?.string.map(PrivateInstance.permitsRelease) == false }

    /// Returns the condition that ends a call of `Wait` even though the lease is not free. With the field `holder`, the
    /// wait ends when that holder holds the lease. With `token`, the wait ends when the lease's fencing token, or the
    /// version of a session, is larger than this number. With both `token` and `revoking`, the wait also ends when the
    /// holder is asked to release the lease.
    func waitCondition() throws(RPCFailure) -> WaitCondition {
        let hasHolder = self.fields.raw("holder") != nil || self.fields.raw("instance") != nil
        let orRevoking = try self.fields.flag("revoking") ?? false
        guard let token = try self.fields.token() else {
            guard !orRevoking else { throw .notValid("\"revoking\" needs a \"token\"") }
            return hasHolder ? .held(by: try self.holder()) : .free
        }
        guard !hasHolder else { throw .notValid("use either \"holder\" or \"token\"") }
        return .changed(since: token.rawValue, orRevoking: orRevoking)
    }

    static let claimFields: [String] = [
        "holder", "instance", "value", "duration-ms", "session", "priority", "hand-over", "token",
    ]

    /// Returns the claim that this item describes. With the field `session`, the lease has no duration of its own, and
    /// ends with the holder's session. With `priority`, the client is queued as a candidate if the lease is held. With
    /// both `priority` and the current holder's `token`, the client becomes a standby; see docs/leases/api.md.
    func claim() throws(RPCFailure) -> LeaseCommand {
        let isInSession = try self.fields.flag("session") ?? false
        if isInSession, self.fields.raw("duration-ms") != nil {
            throw .notValid("omit \"duration-ms\" with \"session\": the lease lasts as long as the session")
        }
        let milliseconds = isInSession ? 0 : try self.duration()
        let priority = try self.fields.whole("priority", in: 0...Int64(LeaseLimits.highestPriority), unit: "")
        let requestsHandover = try self.fields.flag("hand-over") ?? false
        if requestsHandover, priority ?? 0 == 0 {
            throw .notValid("\"hand-over\" requires a \"priority\" of at least 1")
        }
        if self.fields.raw("token") != nil, priority == nil || isInSession {
            throw .notValid("a claim with a \"token\" requires a \"priority\" and a \"duration-ms\"")
        }
        guard priority != nil else {
            return .claim(self.key, holder: try self.holder(), milliseconds: milliseconds)
        }
        return .candidate(
            self.key,
            holder: try self.holder(),
            milliseconds: milliseconds,
            priority: UInt8(priority ?? 0),
            requestsHandover: requestsHandover
        )
    }

    func entity(of client: APIClient) throws(RPCFailure) -> String {
        client.entity(try self.fields.text("entity", bytes: LeaseCallLimits.nameBytes))
    }

    /// The id that the client chose for the operation, or `nil`. If the client sends the operation again with this id
    /// and the same `not-after-ms`, the operation is still applied only once.
    func operationID() throws(RPCFailure) -> OperationID? {
        guard let text = try self.fields.text("operation-id", bytes: 1...64) else { return nil }
        guard let id = OperationID(hexadecimal: text) else {
            throw .notValid("\"operation-id\" must be 32 hexadecimal digits")
        }
        return id
    }

    /// The global time after which the operation must not be applied. Zero if the client did not choose such a limit.
    func notAfter() throws(RPCFailure) -> GlobalTime {
        guard let notAfter = try self.globalTime("not-after-ms") else { return .zero }
        guard self.fields.raw("operation-id") != nil else {
            throw .notValid("\"not-after-ms\" is for operations with an \"operation-id\"")
        }
        return notAfter
    }

    /// The id of the earlier operation whose outcome a call of `Resolve` asks for.
    func queriedOperation() throws(RPCFailure) -> OperationID {
        guard let id = try self.operationID() else { throw .notValid("\"operation-id\" is required") }
        return id
    }

    /// The `notAfter` of the earlier operation whose outcome a call of `Resolve` asks for.
    func queriedNotAfter() throws(RPCFailure) -> GlobalTime {
        guard let notAfter = try self.globalTime("not-after-ms") else {
            throw .notValid("\"not-after-ms\" is required")
        }
        return notAfter
    }

    private func globalTime(_ key: String) throws(RPCFailure) -> GlobalTime? {
        try self.fields.whole(key, in: 1...LeaseCallLimits.largestInteger, unit: "milliseconds").map {
            GlobalTime(milliseconds: UInt64($0))
        }
    }
}

extension Fields {
    /// Returns the field `timeout-ms`. `range` and `milliseconds`, the default value, are in milliseconds.
    func timeout(
        in range: ClosedRange<Int64> = LeaseCallLimits.timeoutMilliseconds,
        default milliseconds: Int64 = LeaseCallLimits.defaultTimeoutMilliseconds
    ) throws(RPCFailure) -> Duration {
        .milliseconds(try self.whole("timeout-ms", in: range, unit: "milliseconds") ?? milliseconds)
    }

    func holderName() throws(RPCFailure) -> String {
        guard let name = try self.holderPart("holder") else { throw .notValid("\"holder\" is required") }
        return name
    }

    /// Returns the name, the instance or the value of a holder from the field `key`. `Holder` joins these parts with
    /// control characters. `text` rejects all control characters, so a part cannot contain such a separator.
    func holderPart(_ key: String) throws(RPCFailure) -> String? {
        try self.text(key, bytes: LeaseCallLimits.nameBytes)
    }

    func token() throws(RPCFailure) -> FencingToken? {
        try self.whole("token", in: 1...LeaseCallLimits.largestInteger, unit: "tokens").map {
            FencingToken(UInt64($0))
        }
    }

    /// Returns the key of the lease from the fields `lease`, `namespace` and `model`.
    func leaseKey(models: ModelAccess) throws(RPCFailure) -> LeaseKey {
        let name = try self.requiredText("lease", bytes: LeaseCallLimits.nameBytes)
        let namespace =
            try self.text("namespace", bytes: LeaseCallLimits.nameBytes) ?? LeaseCallLimits.defaultNamespace
        return LeaseKey(namespace: namespace, model: try models.uuid(in: self), name: name)
    }
}
