import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

extension Facade {
    /// `Members` version 1, with which administrators manage the controllers. Only the leader changes the members.
    static let members = Facade(
        name: "Members",
        version: 1,
        audience: .users,
        role: .admin,
        typedMethods: [
            .task(API.allowMember) { call, request async throws(RPCFailure) in
                guard (try? HostAndPort(request.address)) != nil else {
                    throw .notValid("the address must be HOST:PORT, as in the setting \"controllers\"")
                }
                return try await call.setRemoved(false, at: request.address)
            },
            .task(API.removeMember) { call, request async throws(RPCFailure) in
                let id = request.id
                _ = try await call.currentAccounts()
                // Record the address before removing the controller. Otherwise, after a crash between the two steps,
                // the removed controller could join again.
                let address = call.services.identity.controllers.first { $0.id == id }?.address
                if let address { _ = try await call.setRemoved(true, at: address) }
                try await call.changeMembers("remove controller \(id)") { raft async throws(AdministrationError) in
                    try await raft.remove(id, isConfirmed: request.force == true)
                }
                // Record the removed controller's address a second time. During the removal, a new controller may have
                // asked to join from this address, which makes the leader delete the first record.
                if let address { _ = try? await call.setRemoved(true, at: address) }
                return NoFields()
            },
            .task(API.openCluster) { call, request async throws(RPCFailure) in try await call.open(request) },
            .task(API.transferLeadership) { call, request async throws(RPCFailure) in
                try await call.changeMembers("transfer the leadership") { raft async throws(AdministrationError) in
                    try await raft.transferLeadership(to: request.id)
                }
                guard call.services.raft.current?.status.role == .leader else { return NoFields() }
                throw .tryAgain("the follower has not taken over in time", retryAfter: 100)
            },
        ]
    )

    /// `Backup` version 1, with which administrators copy the replicated state. `Read` returns the copy in parts.
    static let backup = Facade(
        name: "Backup",
        version: 1,
        audience: .users,
        role: .admin,
        typedMethods: [
            .task(API.createBackup, kind: .scan) { call, request async throws(RPCFailure) in
                let isLocal = request.local == true
                // Call `currentAccounts` only for its side effect: it waits until this controller's copy of the state
                // is up to date. That needs a leader, so a local backup skips it.
                if !isLocal { _ = try await call.currentAccounts() }
                guard
                    let backup = await call.services.raft.current?.administration?.backup(includingUncommitted: isLocal)
                else {
                    throw .tryAgain("this controller has no complete state at the moment", retryAfter: nil)
                }
                call.client.backup.withLock { $0 = backup.snapshot }
                call.services.audit.record(.backupTaken, call.client, "took a backup at entry \(backup.index)")
                var origin: BackupOrigin? = backup.origin
                origin?.name(authorities: call.services.identity.certificates.current.authority)
                return CreatedBackup(
                    bytes: backup.snapshot.count,
                    index: backup.index,
                    term: backup.term,
                    model: call.services.identity.model,
                    origin: origin,
                    seconds: UInt64(max(Date().timeIntervalSince1970, 0))
                )
            },
            .task(API.readBackup, kind: .scan) { call, request async throws(RPCFailure) in
                let backup = call.client.backup.withLock { $0 }
                guard !backup.isEmpty else { throw .notValid("call Create on this connection first") }
                let offset = request.offset ?? 0
                guard backup.indices.contains(offset) else {
                    throw .notValid("\"offset\" must be from 0 to \(backup.count - 1) bytes")
                }
                let part = backup[offset...].prefix(512 << 10)
                if part.endIndex == backup.count { call.client.backup.withLock { $0 = [] } }
                return BackupPart(data: Data(part).base64EncodedString())
            },
        ]
    )
}

extension FacadeCall {
    /// Makes a change on the leader, and records it in the audit log.
    fileprivate func changeMembers(
        _ action: String,
        _ change: (any RaftAdministration) async throws(AdministrationError) -> Void
    ) async throws(RPCFailure) {
        _ = try await self.currentAccounts()
        try await self.services.changeMembers(change) { outcome in
            self.services.audit.record(.membersRequested, self.client, "requested to \(action): \(outcome)")
        }
    }
}

extension APIServices {
    func changeMembers(
        _ change: (any RaftAdministration) async throws(AdministrationError) -> Void,
        record: (_ outcome: String) -> Void
    ) async throws(RPCFailure) {
        guard let raft = self.raft.current, raft.status.role == .leader, let administration = raft.administration else {
            throw .notLeader(self.raft.current?.status.leader)
        }
        do {
            try await change(administration)
            record("accepted")
        } catch {
            switch error {
            case .tryAgain(let reason): throw .tryAgain(reason, retryAfter: 100)
            case .refused(let reason):
                record("refused")
                throw .refused(reason)
            case .unknown:
                record("outcome unknown")
                throw RPCFailure(
                    code: "outcome unknown",
                    message: "the leader has changed: 'holdfast status' shows whether the change was applied"
                )
            }
        }
    }
}

extension RPCFailure {
    static func refused(_ reason: String) -> RPCFailure { RPCFailure(code: "refused", message: reason) }
}
