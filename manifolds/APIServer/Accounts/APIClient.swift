import HoldfastResources
import JSON
import Leases
import RPC
import RPCServer
import Utilities

/// A client that has logged in, and the operations that its role permits. Thread-safe.
final class APIClient: Sendable {
    let tag: EntityTag
    /// `nil` for a controller, which logs in with its certificate.
    let account: APIAccount?
    let models: ModelAccess
    let quota: AccountQuota
    /// The client's IP address.
    let address: String
    let operationIDs = OperationIDs()
    /// Whether the next call of Juju's `AllWatcher.Next` is the first one of its watcher.
    let hasNewWatcher = Locked(false)
    /// The backup that the client is reading.
    let backup = Locked<[UInt8]>([])
    /// Whether the client has logged in with a join token.
    let isJoining: Bool
    /// Whether the results of granted claims and extensions leave out the fields that repeat the request.
    let wantsBriefResults: Bool

    init(
        tag: EntityTag,
        account: APIAccount?,
        models: ModelAccess,
        quota: AccountQuota,
        address: String,
        wantsBriefResults: Bool = false
    ) {
        self.tag = tag
        self.account = account
        self.isJoining = account?.joiningID != nil
        self.models = models
        self.quota = quota
        self.address = address
        self.wantsBriefResults = wantsBriefResults
    }

    var role: Role { self.account?.role ?? .admin }

    /// Whether the client looks after the whole cluster, and not only after the models of a team.
    var operatesCluster: Bool { self.role.includes(.operator) && self.account?.models.contains(0) != false }

    /// Whether the name of a holder or of a pin's entity belongs to this client.
    private func owns(_ name: String) -> Bool { Holder.owner(of: name.utf8) == self.tag.name }

    /// Returns the entity for a pin. An operator's entities begin with its own name, so that its pins can be counted.
    func entity(_ requested: String?) -> String {
        guard let requested else { return self.tag.description }
        return self.role == .admin || self.owns(requested) ? requested : "\(self.tag.name)/\(requested)"
    }

    /// Throws unless the client may perform all these operations of the `Lease` facade.
    ///
    /// - Returns: the leases and pins that are now reserved. The caller must pass them to `AccountQuota.endReservation`.
    func authorize(_ operations: [LeaseOperation], raft: (any RaftService)?) throws(RPCFailure) -> Usage {
        var new = Usage()
        guard self.role != .admin else { return new }
        for operation in operations { try self.authorize(operation) }
        try self.checkRate(of: operations, raft: raft)
        guard operations.contains(where: { $0.kind == .claim || $0.kind == .pin }) else { return new }
        // Without the replica, the checks below are impossible.
        guard let raft else { throw .tryAgain(Rejection(.tryAgain)) }
        if self.role == .user { try self.checkSessions(of: operations, raft) }

        for operation in operations {
            switch operation.command {
            case .claim(let key, _, _): if raft.read({ $0.lease(key) == nil }) { new.leases += 1 }
            case .candidate(let key, let holder, _, _, let requestsHandover):
                let (current, candidates) = raft.read { ($0.lease(key)?.holder, $0.candidates(for: key)) }
                if requestsHandover, self.role == .user, let current, !self.owns(current.text) {
                    throw .permissionDenied("only operators can request a lease from another account")
                }
                if current != holder, !candidates.contains(holder) { new.leases += 1 }
            case .pin(let key, let entity): if !raft.read({ $0.pins(key) }).contains(entity) { new.pins += 1 }
            default: break
            }
        }
        let appliedIndex = raft.status.appliedIndex
        try self.quota.reserve(new, held: raft.read { $0.usage(of: self.tag.name) }, appliedIndex: appliedIndex)
        return new
    }

    /// Throws if the account has exceeded the rate that the operator has set. Due operations do not count, so the rate ends no lease.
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

    private func authorize(_ operation: LeaseOperation) throws(RPCFailure) {
        let namespace = operation.command.key.namespace
        let isReserved = [LeaseNamespace.singularController, LeaseNamespace.applicationLeadership].contains(namespace)
        guard !isReserved || self.role == .operator && !operation.kind.requestsLease else {
            throw .permissionDenied("the namespace \(namespace) is reserved for Juju's agents")
        }
        // Quotas count by the holder's name, so the operator of one team must not use the names of another.
        guard self.role == .user || !self.operatesCluster && operation.kind.requestsLease else { return }
        switch operation.kind {
        case .claim, .extend, .revoke:
            guard let holder = operation.holder else {
                throw .permissionDenied("name your own holder, because only operators can revoke other leases")
            }
            guard !self.owns(holder.text) else { return }
            throw .permissionDenied("the holder must be \(self.tag.name), or begin with \(self.tag.name)/")
        case .pin, .unpin, .account: throw .permissionDenied("this requires the role operator")
        case .resolve: return
        }
    }
}
