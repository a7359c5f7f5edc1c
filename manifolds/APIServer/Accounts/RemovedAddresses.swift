import DependencyEngine
import HoldfastAPIMessages
import HoldfastClusterIdentity
import HoldfastLeases
import HoldfastRPC
import HoldfastResources

// The cluster remembers the addresses of removed controllers. Otherwise, such a controller would join again as soon as
// its volume is deleted. Each record is a removed account with a reserved name, so the previous release can still read
// the state. A record has no effect while a member has the address, so a failed removal can leave it behind.

extension FacadeCall {
    /// Adds or deletes the record of a removal at an address.
    func setRemoved(_ isRemoved: Bool, at address: String) async throws(RPCFailure) -> RemovedAddress {
        let name = recordName(of: address)
        let record: StoredAccount? = isRemoved ? .removedAdministrator : nil
        return try await self.changeRecord(\RemovedAddress.changed) { accounts in
            let command = LeaseCommand.changeAccount(name, to: record, version: accounts.table.version)
            return RecordChange(
                command: accounts.table.accounts[name] == record ? nil : command,
                action: isRemoved ? "keep \(address) from joining again after its removal" : "allow \(address) again",
                response: RemovedAddress(address: address)
            )
        }
    }
}

extension APIServices {
    /// Throws if an administrator has removed this empty controller.
    ///
    /// Before a replacement, deletes any record of a removal at its address. That record would keep the controller out
    /// if the leader crashed between removing the old member and adding the new one.
    func prepareAdmission(_ request: Enrolment.Request) async throws(RPCFailure) {
        guard let table = self.raft.current?.read({ $0.accounts }) else { throw .notLeader(nil) }
        let address = request.controller.address
        guard table.accounts[recordName(of: address)] != nil else { return }
        guard request.replacedID != nil else {
            throw .refused("an administrator has removed it: stop it, or run 'holdfast cluster allow \(address)'")
        }
        let deletion = LeaseCommand.changeAccount(recordName(of: address), to: nil, version: table.version)
        guard case .applied(.accountChanged, _) = await self.apply(deletion) else {
            throw .tryAgain("the leader is busy with another change", retryAfter: nil)
        }
    }
}

/// Uses a hash, because an address can be longer than the name of an account.
private func recordName(of address: String) -> String { "\(reservedAccountPrefix)at-\(Account.hash(of: address))" }
