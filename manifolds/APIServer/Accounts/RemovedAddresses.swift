import HoldfastAPIMessages
import HoldfastClusterIdentity
import HoldfastLeases
import HoldfastRPC
import HoldfastResources

// The cluster remembers the addresses of removed controllers. Otherwise, such a controller would join again as soon as its
// volume is deleted. Each record is a removed account with a reserved name, so the previous release can still read the state.

extension Accounts {
    /// Whether an administrator has removed the controller at this address, and has not added one there since.
    func isRemoved(address: String) -> Bool { self.table.accounts[recordName(of: address)] != nil }
}

extension FacadeCall {
    func setRemoved(_ isRemoved: Bool, address: String) async throws(RPCFailure) {
        let name = recordName(of: address)
        _ = try await self.changeRecord(\AccountDescription.changed) { accounts in
            let command = LeaseCommand.changeAccount(
                name,
                to: isRemoved ? .removedAdministrator : nil,
                version: accounts.table.version
            )
            return RecordChange(
                command: accounts.isRemoved(address: address) == isRemoved ? nil : command,
                action: "\(isRemoved ? "refuse" : "accept") empty controllers at \(address)",
                response: AccountDescription(account: name)
            )
        }
    }
}

/// Uses a hash, because an address can be longer than the name of an account.
private func recordName(of address: String) -> String { "\(joinAccountPrefix)at-\(Account.hash(of: address))" }
