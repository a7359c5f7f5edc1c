import DependencyEngine
import HoldfastAPIMessages
import HoldfastClusterIdentity
import HoldfastLeases
import HoldfastRPC
import HoldfastResources

// The cluster remembers the addresses of removed controllers. Otherwise, such a controller would join again as soon as its
// volume is deleted. Each record is a removed account with a reserved name, so the previous release can still read the state.
// A record has no effect while a member has the address, so a failed removal can leave it behind.

extension FacadeCall {
    func recordRemoval(at address: String) async throws(RPCFailure) {
        let name = recordName(of: address)
        _ = try await self.changeRecord(\AccountDescription.changed) { accounts in
            let command = LeaseCommand.changeAccount(name, to: .removedAdministrator, version: accounts.table.version)
            return RecordChange(
                command: accounts.table.accounts[name] == nil ? command : nil,
                action: "keep \(address) from joining again after its removal",
                response: AccountDescription(account: name)
            )
        }
    }
}

extension APIServices {
    /// Throws if an administrator has removed this empty controller.
    ///
    /// Before a replacement, deletes the old member's join token and any record of a removal at its address. That record
    /// would keep the controller out if the leader crashed between removing the old member and adding the new one.
    func prepareAdmission(_ request: Enrolment.Request) async throws(RPCFailure) {
        func table() throws(RPCFailure) -> AccountTable {
            guard let raft = self.raft.current else { throw .notLeader(nil) }
            return raft.read { $0.accounts }
        }
        let address = request.controller.address
        guard let id = request.replacedID else {
            guard try table().accounts[recordName(of: address)] != nil else { return }
            throw .refused("an administrator has removed it: stop it, or run 'holdfast cluster add \(address)'")
        }
        for name in [recordName(of: address), "\(joinAccountPrefix)\(id)"] where try table().accounts[name] != nil {
            let deletion = LeaseCommand.changeAccount(name, to: nil, version: try table().version)
            guard case .applied(.accountChanged, _) = await self.apply(deletion) else {
                throw .tryAgain("the leader is busy with another change", retryAfter: nil)
            }
        }
    }
}

/// Uses a hash, because an address can be longer than the name of an account.
private func recordName(of address: String) -> String { "\(joinAccountPrefix)at-\(Account.hash(of: address))" }
