import HoldfastResources
import Leases
import RPC
import Utilities

/// A client that has logged in, and the operations that its role permits. Thread-safe.
final class APIClient: Sendable {
    let tag: EntityTag
    /// `nil` for a controller, which logs in with its certificate.
    let account: APIAccount?
    let quota: AccountQuota?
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

    init(tag: EntityTag, account: APIAccount?, quota: AccountQuota?, address: String, wantsBriefResults: Bool = false) {
        self.tag = tag
        self.account = account
        self.isJoining = account?.joiningID != nil
        self.quota = quota
        self.address = address
        self.wantsBriefResults = wantsBriefResults
    }

    var role: Role { self.account?.role ?? .admin }

    /// Whether the name of a holder or of a pin's entity belongs to this client.
    private func owns(_ name: String) -> Bool { Holder.owner(of: name.utf8) == self.tag.name }

    /// Returns the entity for a pin. An operator's entities begin with its own name, so that its pins can be counted.
    func entity(_ requested: String?) -> String {
        guard let requested else { return self.tag.description }
        return self.role == .admin || self.owns(requested) ? requested : "\(self.tag.name)/\(requested)"
    }

    /// Throws unless the client may perform all these operations of the `Lease` facade.
    func authorize(_ operations: [LeaseOperation], raft: @autoclosure () -> (any RaftService)?) throws(RPCFailure) {
        guard let quota = self.quota else { return }
        // An operation costs more than its request, because each controller keeps it in its log, its history and its state.
        _ = quota.requests.charge(4 * operations[...].approximateBytes)
        for operation in operations { try self.authorize(operation) }
        guard operations.contains(where: { $0.kind == .claim || $0.kind == .pin }) else { return }
        // Without the replica, the checks below are impossible.
        guard let raft = raft() else { throw .tryAgain(Rejection(.tryAgain)) }
        let leases = raft.read { state in operations.map { state.lease($0.command.key) } }
        if self.role == .user { try self.checkSessions(of: operations, raft) }
        var new = Usage()
        for (operation, lease) in zip(operations, leases) {
            switch operation.command {
            case .claim where lease == nil: new.leases += 1
            case .candidate(_, let holder, _, _, let requestsHandover) where lease?.holder != holder:
                if requestsHandover, self.role == .user, let lease, !self.owns(lease.holder.text) {
                    throw .permissionDenied("only operators can request a lease from another account")
                }
                new.leases += 1
            case .pin: new.pins += 1
            default: break
            }
        }
        try quota.add(new)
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
        let namespace = operation.namespace
        let isReserved = [LeaseNamespace.singularController, LeaseNamespace.applicationLeadership].contains(namespace)
        guard !isReserved || self.role == .operator && !operation.kind.requestsLease else {
            throw .permissionDenied("the namespace \(namespace) is reserved for Juju's agents")
        }
        guard self.role == .user else { return }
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
