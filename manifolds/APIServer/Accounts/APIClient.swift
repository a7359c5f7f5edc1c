import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

/// A client that has logged in, and the operations that its role permits. Thread-safe.
final class APIClient: Sendable {
    let tag: EntityTag
    /// The account with which the client has logged in. `nil` if the client is another controller, which logs in with
    /// its certificate.
    var account: APIAccount? { self.currentAccount.withLock { $0 } }
    private let currentAccount: Locked<APIAccount?>
    let role: Role
    /// The calls in progress that wait for leases outside the connection's default model. Each call fails if the client
    /// loses access to one of its models.
    private let waits = Locked<(lastID: Int, all: [Int: (models: Set<String>, reply: RPCReply)])>((0, [:]))
    let models: ModelAccess
    let quota: AccountQuota
    /// The client's IP address.
    let address: String
    let operationIDs = OperationIDs()
    /// True from the time when the client creates an `AllWatcher` of Juju's API until its first call of `Next`. Only
    /// that first call gets a response.
    let hasNewWatcher = Locked(false)
    /// The backup that the client is reading.
    let backup = Locked<[UInt8]>([])
    /// Whether the results of granted claims and extensions leave out the fields that repeat the request.
    let wantsBriefResults: Bool
    private let callerID = UInt64.random(in: .min ... .max)
    private let hasCalled = Locked(false)

    init(
        tag: EntityTag,
        account: APIAccount?,
        models: ModelAccess,
        quota: AccountQuota,
        address: String,
        wantsBriefResults: Bool = false
    ) {
        self.tag = tag
        self.currentAccount = Locked(account)
        self.role = account?.role ?? .admin
        self.models = models
        self.quota = quota
        self.address = address
        self.wantsBriefResults = wantsBriefResults
    }

    /// Returns a number that identifies the program that is making a new call; see `LeaseCall.caller`.
    ///
    /// Normally, each connection has its own random number. But the first call on a connection gets a number that
    /// depends only on the account and the IP address. So a script that runs a command in a loop counts as one program,
    /// although it opens a new connection for each call.
    func nextCaller() -> UInt64 {
        let isFirstCall = self.hasCalled.withLock { !exchange(&$0, with: true) }
        return isFirstCall ? self.quota.id ^ UInt64(truncatingIfNeeded: self.address.hashValue) : self.callerID
    }

    /// Stores the new version of the client's account, for example after the account was granted another model.
    func update(_ account: APIAccount) { self.currentAccount.withLock { $0 = account } }

    /// Wraps the reply of a call that waits for leases in `models`. The call fails as soon as the client loses access
    /// to one of these models.
    func requiringAccess(to models: Set<String>, _ reply: RPCReply) -> RPCReply {
        let id = self.waits.withLock { waits in
            waits.lastID += 1
            waits.all[waits.lastID] = (models, reply)
            return waits.lastID
        }
        return RPCReply { result in self.waits.withLock { $0.all.removeValue(forKey: id) }?.reply.complete(result) }
    }

    func endForbiddenWaits() {
        for (id, wait) in self.waits.withLock({ $0.all }) {
            guard let lost = wait.models.first(where: { self.models.find($0) == nil }) else { continue }
            self.waits.withLock { $0.all.removeValue(forKey: id) }?.reply.fail(.unknownModel(lost))
        }
    }

    /// Whether the client is an operator of the whole cluster, and not only of a team's models.
    var operatesCluster: Bool { self.role.includes(.operator) && self.account?.models.contains(0) != false }

    /// Whether this client owns `name`, which is the name of a holder or of an entity that pins a lease.
    private func owns(_ name: String) -> Bool { Holder.owner(of: name.utf8) == self.tag.name }

    /// Returns the name under which this client pins a lease, which the API calls the entity. If the client requests a
    /// name that it does not own, its own name is added as a prefix, so that the pin counts against its quota.
    /// Administrators get the requested name unchanged.
    func entity(_ requested: String?) -> String {
        guard let requested else { return self.tag.description }
        return self.role == .admin || self.owns(requested) ? requested : "\(self.tag.name)/\(requested)"
    }

    /// Throws unless the client's role permits all these operations of the `Lease` facade. The check does not read the
    /// replicated state, so a rejection is final even if this controller is out of date.
    func checkRole(for operations: [LeaseOperation]) throws(RPCFailure) {
        if self.role != .admin { for operation in operations { try self.checkRole(for: operation) } }
    }

    /// Checks operations of the `Lease` facade against the account's quotas and the owners of the leases, as this
    /// controller's replica shows them. Throws if an operation is not permitted. Call `checkRole` first.
    ///
    /// - Returns: the leases and pins that are now reserved. The caller must pass them to
    ///   `AccountQuota.endReservation`.
    func authorize(_ operations: [LeaseOperation], raft: (any RaftService)?) throws(RPCFailure) -> Usage {
        // An operator who manages only some models must not request leases under the holder names of other accounts. A
        // lease counts against the quota of the account in its holder name, so the operator could use up their quotas.
        if self.role == .operator, !self.operatesCluster {
            for operation in operations where operation.kind.requestsLease { try self.checkHolder(of: operation) }
        }
        try self.checkRate(of: operations, raft: raft)
        guard operations.contains(where: { $0.kind == .claim || $0.kind == .pin || $0.kind == .account }) else {
            return .zero
        }
        guard let raft else {
            // Raft is not running, so the quota checks below cannot read the leases. Let an administrator's call pass
            // anyway. The only limit for administrators is the total size of the state, and the leader checks that
            // limit too.
            if self.role == .admin { return .zero }
            throw .tryAgain(Rejection(.tryAgain))
        }
        if self.role == .user { try self.checkSessions(of: operations, raft) }
        var new = Usage()
        for operation in operations {
            if case .candidate(let key, _, _, _, requestsHandover: true) = operation.command, self.role == .user,
                let current = raft.read({ $0.lease(key)?.holder }), !self.owns(current.text)
            {
                throw .permissionDenied("only operators can request a lease from another account")
            }
            new += raft.read { $0.growth(by: operation.command) }
        }
        guard new != .zero else { return new }
        let (appliedIndex, models) = (raft.status.appliedIndex, self.role == .admin ? [] : self.models.all())
        let (held, stateBytes) = raft.read { ($0.usage(of: self.tag.name, in: models), $0.bytes) }
        try self.quota.reserve(new, held: held, stateBytes: stateBytes, appliedIndex: appliedIndex)
        return new
    }

    /// Throws if the account has exceeded the setting `limits.account-bytes-per-second`. Revokes and the extensions
    /// that a holder needs to keep its lease are exempt, so this limit never makes a holder lose a lease.
    func checkRate(of operations: [LeaseOperation], raft: (any RaftService)?) throws(RPCFailure) {
        guard let budget = self.quota.operations, let raft else { return }
        let counted = raft.read { state in operations.filter { state.assess($0).rank == .claim } }
        guard !counted.isEmpty else { return }
        let delay = budget.charge(0)
        guard delay == .zero else {
            throw .tryAgain(
                "the account has exceeded \"limits.account-bytes-per-second\"",
                retryAfter: Int(delay.wholeMilliseconds) + 1
            )
        }
        _ = budget.charge(counted.reduce(1_024) { $0 + 4 * $1.approximateBytes })
    }

    /// Throws if an operation would add a lease to the session of another account.
    private func checkSessions(of operations: [LeaseOperation], _ raft: any RaftService) throws(RPCFailure) {
        for operation in operations {
            switch operation.command {
            case .claim(let key, let holder, 0), .candidate(let key, let holder, 0, _, _):
                let session = LeaseKey(namespace: LeaseNamespace.session, model: key.model, name: holder.instance ?? "")
                guard let owner = raft.read({ $0.lease(session)?.holder }), !self.owns(owner.text) else { continue }
                throw .permissionDenied("the session belongs to another account")
            default: continue
            }
        }
    }

    private func checkRole(for operation: LeaseOperation) throws(RPCFailure) {
        let namespace = operation.command.key?.namespace ?? ""
        let isReserved = [LeaseNamespace.singularController, LeaseNamespace.applicationLeadership].contains(namespace)
        guard !isReserved || self.role == .operator && !operation.kind.requestsLease else {
            throw .permissionDenied("the namespace \(namespace) is reserved for Juju's agents")
        }
        guard self.role == .user else { return }
        switch operation.kind {
        case .claim, .extend, .revoke: try self.checkHolder(of: operation)
        case .pin, .unpin, .account: throw .permissionDenied("this requires the role operator")
        case .resolve: return
        }
    }

    private func checkHolder(of operation: LeaseOperation) throws(RPCFailure) {
        guard let holder = operation.holder else {
            throw .permissionDenied("name your own holder, because only operators can revoke other leases")
        }
        guard !self.owns(holder.text) else { return }
        throw .permissionDenied("the holder must be \(self.tag.name), or begin with \(self.tag.name)/")
    }
}
