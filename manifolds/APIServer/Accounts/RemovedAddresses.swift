import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

// The cluster records the address of each removed controller, to keep that controller from joining again when its data
// is deleted.
//
// Each record is stored in the table of accounts, as a removed account with a reserved name.
//
// A record has no effect while a member of the cluster has the recorded address. So it does no harm if a removal fails
// and leaves its record behind.

extension FacadeCall {
    /// Adds or deletes the record that keeps a removed controller at `address` from joining the cluster again.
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
    /// Throws if a controller without data asks to join from the address of a controller that an administrator has
    /// removed.
    ///
    /// If the address still belongs to a member, which the new controller replaces, this method does not throw. It
    /// deletes the record of the removal instead. The leader could crash after removing the old member and before
    /// adding the new one, and a remaining record would then keep the new controller out.
    func prepareAdmission(_ request: Enrolment.Request) async throws(RPCFailure) {
        guard let table = self.raft.current?.read({ $0.accounts }) else { throw .notLeader(nil) }
        let address = request.controller.address
        guard table.accounts[recordName(of: address)] != nil else { return }
        guard request.replacedID != nil else {
            throw .refused(
                "an administrator has removed it: stop it, or run 'holdfast cluster allow \(address.quotedForShell)'"
            )
        }
        let deletion = LeaseCommand.changeAccount(recordName(of: address), to: nil, version: table.version)
        guard case .applied(.accountChanged, _) = await self.apply(deletion) else {
            throw .tryAgain("the leader is busy with another change", retryAfter: nil)
        }
    }
}

/// Returns the account name under which the removal of a controller at `address` is recorded. The name contains a hash,
/// because an address can be too long for an account name.
private func recordName(of address: String) -> String { "\(reservedAccountPrefix)at-\(Account.hash(of: address))" }
