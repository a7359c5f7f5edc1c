extension LeaseState {
    /// Returns the initial state for a new cluster that is restored from a backup of this state. It is closed; see
    /// `Restoration`.
    ///
    /// Leases keep their holders and their remaining time, but get new fencing tokens, because the old cluster may have
    /// issued larger tokens after the backup. Pins, records and accounts are kept. Sessions, candidates, the accounts'
    /// previous secret tokens and the outcomes of operations are dropped.
    ///
    /// - Parameters:
    ///   - backupDate: when the backup was made, in microseconds since 1970.
    ///   - members: those of the backup's cluster.
    ///   - keepsAccount: returns whether to keep the account with this name.
    package func restored(
        _ founding: Founding,
        backupDate: UInt64,
        members: [Restoration.Predecessor] = [],
        keepsAccount: (String) -> Bool = { _ in true }
    ) -> LeaseState {
        var new = LeaseState(founding, after: self, backupDate: backupDate)
        new.restoration = Restoration(of: self, backupDate: backupDate, members: members)
        let firstToken: UInt64 = new.lastToken.rawValue
        for (key, entities) in self.table.pins { new.table.setPins(entities, of: key) }
        for (key, lease) in self.allLeases where key.namespace != LeaseNamespace.session {
            new.lastToken.rawValue += 1
            let record = LeaseTable.NewLease(
                token: new.lastToken.rawValue,
                end: .time(min(lease.remainingMilliseconds, LeaseLimits.longest)),
                isRevoking: lease.isRevoking
            )
            new.table.insert(key, holder: lease.holder, record)
        }
        new.restoration?.restoredTokens = firstToken...new.lastToken.rawValue
        (new.accounts, new.removedModels, new.records) = (self.accounts, self.removedModels, self.records)
        new.accounts.accounts = self.accounts.accounts.filter { keepsAccount($0.key) }
        new.accounts.oldTokens = [:]
        return new
    }

    /// Changes the accounts of a restored state to what they were at a later `version` of the table. Call this before
    /// the first log entry. Skips the accounts that the table cannot store.
    package mutating func updateRestoredAccounts(_ accounts: [String: StoredAccount], version: UInt64) {
        for (name, account) in accounts
        where AccountTable.isValid(name: name)
            && self.accounts.hasSpace(for: .changeAccount(name, to: account, version: version))
        {
            self.accounts.setAccount(name, to: account)
        }
        self.accounts.version = min(version, FencingToken.largest / 2)
    }
}
