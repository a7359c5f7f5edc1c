import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastRPC
import HoldfastWire

// How the leader admits a new controller to the cluster; see `Enrolment`. All checks come before the first change, so a
// rejected request leaves the members unchanged.

extension APIServices {
    /// Adds a controller without data to the cluster, and returns the files that it needs to start. The new controller
    /// replaces any member with the same address. If the response is lost, the controller asks again and gets another
    /// id.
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
        try self.checkNewMember(new, replacing: request.replacedID)
        try await self.verifyAddress(request)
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
        var files = try self.files(of: added, among: members)
        // Include the current accounts. Otherwise the new controller would accept revoked account tokens until it has
        // received the Raft log.
        let accounts = try? JSONEncoder().encode(self.accounts.current.table)
        files["data/accounts.json"] = accounts.map { String(decoding: $0, as: UTF8.self) }
        return files
    }

    /// Connects to the address in a request to join, and throws unless the process that answers is the one that sent
    /// the request. Without this check, a process on another host with a copy of a controller's settings could replace
    /// that controller.
    private func verifyAddress(_ request: Enrolment.Request) async throws(RPCFailure) {
        let new = request.controller
        var addresses = [new.peerAddress ?? new.address]
        // The new controller must prove that it runs on the host of the member that it replaces. Its peer address (the
        // address for other controllers) proves this only if the member had the same one. If the two differ, also check
        // the address for clients, which is always the same for both.
        if self.identity.controllers.contains(where: {
            $0.id == request.replacedID && $0.peerAddress != new.peerAddress
        }) {
            addresses.append(new.address)
        }
        for address in addresses {
            let remedy = "check \"address\", DNS and the firewall, or stop this controller if it is a copy"
            let answer: Enrolment.Answer
            do { answer = try await Enrolment.Method.describe.call([:], at: address, as: self.identity) } catch {
                throw .refused("the leader cannot reach it at \(address): \(remedy) (\(error))")
            }
            guard answer.process == request.process else {
                throw .refused("\(address) leads to another process: \(remedy)")
            }
        }
    }

    /// Throws if another member already uses an address of the new controller, or if the new controller's files cannot
    /// be created.
    private func checkNewMember(_ new: ClusterController, replacing id: UInt64?)
        throws(RPCFailure)
    {
        _ = try self.files(of: new, among: Members(controllers: [new], lastID: 1))
        let addresses = [new.address, new.peerAddress]
        for other in self.identity.controllers where other.id != id {
            guard addresses.contains(other.address) || addresses.contains(other.peerAddress) else { continue }
            throw .refused(
                "controller \(other.id) already has this address: remove it first, or choose another address"
            )
        }
    }

    /// Returns the contents of the files that a new controller needs. The keys are paths relative to the controller's
    /// directory.
    private func files(of new: ClusterController, among members: Members)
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
            for (path, text) in try identity.certificates.identityFiles(
                for: cluster,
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
