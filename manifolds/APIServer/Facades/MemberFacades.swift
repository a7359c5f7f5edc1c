import DependencyEngine
import FoundationEssentials
import HoldfastAPIMessages
import HoldfastClusterIdentity
import HoldfastLeases
import HoldfastRPC
import HoldfastRPCServer
import HoldfastResources
import HoldfastUtilities

extension Facade {
    /// `Members` version 1, with which administrators add and remove controllers. Only the leader accepts these calls.
    static let members = Facade(
        name: "Members",
        version: 1,
        audience: .users,
        role: .admin,
        typedMethods: [
            .task(API.addMember) { call, request async throws(RPCFailure) in
                let new = ClusterController(id: 1, addresses: request.address[...])
                try call.services.checkNewMember(new, replacing: request.id)
                guard request.check != true else { return AddedMember() }
                try await call.changeMembers("add a controller at \(new.address)") {
                    raft async throws(AdministrationError) in
                    try await raft.add(address: new.address, peerAddress: new.peerAddress)
                }
                guard let id = call.services.identity.controllers.last(where: { $0.address == new.address })?.id else {
                    throw .refused("another administrator has removed the new controller")
                }
                let token = Account.randomToken()
                let account = APIAccount(
                    name: "\(joinAccountPrefix)\(id)",
                    role: .user,
                    tokenHash: Account.hash(of: token)
                )
                do { try await call.changeAccount("add") { _ in (account.name, account) } } catch {
                    throw .refused(
                        "controller \(id) was added, but has no join token: run 'holdfast cluster replace \(id)'"
                    )
                }
                return AddedMember(id: id, account: account.name, token: token)
            },
            .task(API.removeMember) { call, request async throws(RPCFailure) in
                let id = request.id
                _ = try await call.currentAccounts()
                // Record the address first, so that a crash cannot leave a removal without its record.
                let address = call.services.identity.controllers.first { $0.id == id }?.address
                if let address { try await call.recordRemoval(at: address) }
                try await call.changeMembers("remove controller \(id)") { raft async throws(AdministrationError) in
                    try await raft.remove(id, isConfirmed: request.force == true)
                }
                // An empty controller at this address may have deleted the record in the meantime.
                if let address { try? await call.recordRemoval(at: address) }
                // A join token of a removed controller has no use, even if its account remains.
                _ = try? await call.changeAccount("remove") { _ in ("\(joinAccountPrefix)\(id)", nil) }
                return NoFields()
            },
            .task(API.transferLeadership) { call, request async throws(RPCFailure) in
                try await call.changeMembers("transfer the leadership") { raft async throws(AdministrationError) in
                    try await raft.transferLeadership(to: request.id)
                }
                guard call.services.raft.current?.status.role == .leader else { return NoFields() }
                throw .tryAgain("the follower has not taken over in time", retryAfter: 100)
            },
        ]
    )

    /// `Join` version 1, with which a host exchanges a join token for the files of a new controller. The token works only once.
    static let join = Facade(
        name: "Join",
        version: 1,
        audience: .joiningHosts,
        typedMethods: [
            .task(API.join) { call, _ async throws(RPCFailure) in
                _ = try await call.currentAccounts()
                let members = call.services.identity.members.current
                guard let account = call.client.account,
                    let new = members.controllers.first(where: { $0.id == account.joiningID })
                else {
                    throw .refused("the controller of this token was removed: run 'holdfast cluster add' again")
                }
                var files = try call.services.files(of: new, among: members)
                try await call.changeAccount("use the join token") { _ in (account.name, nil) }
                call.services.addAccounts(to: &files)
                return MemberFiles(id: new.id, files: files)
            }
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
                // This waits until the replica is up to date, which needs a leader.
                if !isLocal { _ = try await call.currentAccounts() }
                guard
                    let backup = await call.services.raft.current?.administration?.backup(includingUncommitted: isLocal)
                else {
                    throw .tryAgain("this controller has no complete state at the moment", retryAfter: nil)
                }
                call.client.backup.withLock { $0 = backup.snapshot }
                call.services.audit.record(.backupTaken, call.client, "took a backup at entry \(backup.index)")
                return CreatedBackup(
                    bytes: backup.snapshot.count,
                    index: backup.index,
                    term: backup.term,
                    model: call.services.identity.model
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
    /// Adds an empty controller in place of its former self, and returns its files. If they are lost, it asks again and gets another id.
    func admit(_ request: Enrolment.Request) async throws(RPCFailure) -> [String: String] {
        let new = ClusterController(
            id: 1,
            address: request.controller.address,
            peerAddress: request.controller.peerAddress
        )
        func currentID() -> UInt64? { self.identity.controllers.last { $0.address == new.address }?.id }
        guard request.cluster == self.identity.clusterID, request.replacedID == currentID(),
            request.replacedID != self.identity.id
        else { throw .tryAgain("the members have changed", retryAfter: nil) }
        try self.checkNewMember(new, replacing: request.replacedID, startsAtOnce: true)
        try await self.prepareAdmission(request)
        try await self.changeMembers { raft async throws(AdministrationError) in
            if let id = request.replacedID {
                guard await !raft.isReachable(id) else {
                    throw .tryAgain("controller \(id) still answers at this address")
                }
                try await raft.remove(id, isConfirmed: false)
            }
            try await raft.add(address: new.address, peerAddress: new.peerAddress)
        } record: { outcome in
            let action = request.replacedID.map { "replace controller \($0)" } ?? "join"
            self.audit.record(
                .membersRequested,
                account: nil,
                isLimited: true,
                "the empty controller \(new.address) requested to \(action): \(outcome)"
            )
        }
        let members = self.identity.members.current
        guard let added = members.controllers.last(where: { $0.address == new.address }), added.id != request.replacedID
        else {
            throw .tryAgain("the members have changed", retryAfter: nil)
        }
        var files = try self.files(of: added, among: members, startsAtOnce: true)
        self.addAccounts(to: &files)
        return files
    }

    /// Throws if a controller could not be added, or could not get its files afterwards.
    fileprivate func checkNewMember(_ new: ClusterController, replacing id: UInt64?, startsAtOnce: Bool = false)
        throws(RPCFailure)
    {
        _ = try self.files(of: new, among: Members(controllers: [new], lastID: 1), startsAtOnce: startsAtOnce)
        let addresses = [new.address, new.peerAddress]
        for other in self.identity.controllers where other.id != id {
            guard addresses.contains(other.address) || addresses.contains(other.peerAddress) else { continue }
            throw .refused(
                "controller \(other.id) already has this address: remove it first, or choose another address"
            )
        }
    }

    /// Without the accounts, a new controller would accept revoked tokens until it has received the log.
    fileprivate func addAccounts(to files: inout [String: String]) {
        let accounts = try? JSONEncoder().encode(self.accounts.current.table)
        files["data/accounts.json"] = accounts.map { String(decoding: $0, as: UTF8.self) }
    }

    fileprivate func changeMembers(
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

    /// Creates the files of a new controller, by their paths in its directory.
    fileprivate func files(of new: ClusterController, among members: Members, startsAtOnce: Bool = false)
        throws(RPCFailure) -> [String: String]
    {
        let identity = self.identity
        var cluster = identity.cluster
        (cluster.controllerID, cluster.controllers, cluster.lastID) = (new.id, members.controllers, members.lastID)
        guard
            (new.address + (new.peerAddress ?? "")).utf8.allSatisfy({ (33...126).contains($0) && $0 != 34 && $0 != 92 })
        else {
            throw .notValid("the address must be HOST:PORT, in ASCII")
        }
        var files = ["data/joining": ""]
        do {
            files["holdfastd.json"] = try new.configuration()
            for (path, text) in try identity.certificates.identityFiles(
                for: cluster,
                startsAtOnce: startsAtOnce,
                now: Date()
            ) {
                files["data/\(path)"] = text
            }
        } catch {
            throw .refused("\(error)")
        }
        return files
    }
}

extension RPCFailure {
    static func refused(_ reason: String) -> RPCFailure { RPCFailure(code: "refused", message: reason) }
}
