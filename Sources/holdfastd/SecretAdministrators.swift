package import HoldfastController
package import HoldfastLeases

// Both a secret and a backup list administrators, and either can be the older one. The version of the table of accounts
// shows which it is. Dates could not show that, because `salvage` and `recover` write old data at a new date.

extension ClusterSecret {
    /// Applies the changes of administrators in `table`. Call this for a secret with the accounts of `cluster.json`.
    package mutating func applyChanges(in table: AccountTable) {
        let names = self.administrators(in: table).sorted()
        self.accounts.removeAll { names.contains($0.name) }
        for name in names {
            guard case .active(.admin, let hash, _) = table.accounts[name] else { continue }
            self.accounts.append(Account(name: name, tokenHash: hash))
        }
        self.accountChanges = AccountChanges(version: table.version, names: names)
    }

    /// Also false if only one of the secrets records a change, such as an administrator that was added and removed.
    func hasSameAdministrators(as other: Self) -> Bool {
        Set(self.accounts) == Set(other.accounts)
            && self.accountChanges?.names ?? [] == other.accountChanges?.names ?? []
    }

    /// Gives a restored cluster the administrators of this secret or those of the backup, whichever is newer.
    /// Afterwards, `accounts` has only the administrators that `cluster.json` must list.
    package mutating func mergeAdministrators(into state: inout LeaseState) {
        var changed = Set(self.accountChanges?.names ?? [])
        if let version = self.accountChanges?.version, version > state.accounts.version {
            var accounts: [String: StoredAccount] = [:]
            for name in changed.union(self.administrators(in: state.accounts)) {
                let hash = self.accounts.last { $0.name == name }?.tokenHash
                accounts[name] = hash.map { .active(.admin, tokenHash: $0, models: [0]) } ?? .removedAdministrator
            }
            state.updateRestoredAccounts(accounts, version: version)
            changed = []
        }
        self.accounts.removeAll { changed.contains($0.name) || state.accounts.accounts[$0.name] != nil }
    }

    /// The names in `table` that belong to a current or former administrator, or that this secret lists.
    private func administrators(in table: AccountTable) -> [String] {
        table.accounts.compactMap { name, account in
            switch account {
            case .active(.admin, _, _): name
            case .removedAdministrator: name.hasPrefix(reservedAccountPrefix) ? nil : name
            case .active: self.accounts.contains { $0.name == name } ? name : nil
            }
        }
    }
}
