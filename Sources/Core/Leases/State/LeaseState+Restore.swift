extension LeaseState {
    /// Returns the initial state for a new cluster that is restored from a backup of this state.
    ///
    /// Leases keep their holders and their remaining time, but get new fencing tokens, because the old cluster may have
    /// issued larger tokens after the backup. Pins and accounts are kept. Sessions, candidates, the accounts' previous
    /// secret tokens and the outcomes of operations are dropped.
    ///
    /// - Parameters:
    ///   - tokensAbove: all new fencing tokens will be larger than this one, and than all fencing tokens of this state.
    ///   - keepsAccount: returns whether to keep the account with this name.
    package func restored(tokensAbove: FencingToken, keepsAccount: (String) -> Bool = { _ in true }) -> LeaseState {
        var new = LeaseState(lastToken: max(tokensAbove, self.lastToken))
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
        new.accounts = self.accounts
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

    /// Returns a fencing token that the cluster of this backup cannot have reached, even if it kept running until
    /// `now`. The same holds for any cluster that was restored from this backup before `now`.
    ///
    /// Both times are in microseconds since 1970. A cluster issues less than one token in a microsecond, so its tokens
    /// stay behind the clock, unless they began ahead of it.
    package func unreachedToken(backupTime: UInt64, now: UInt64) -> FencingToken {
        // A backup records its time only in whole seconds.
        guard self.lastToken.rawValue > backupTime + 1_000_000 else { return FencingToken(now) }
        // The state can be older than its backup, for example after `salvage`. This covers four months of 100,000
        // grants a second.
        let margin: UInt64 = 1 << 40
        return FencingToken(self.lastToken.rawValue + margin + now - min(backupTime, now))
    }

    /// Returns the `cursorBase` of a cluster that is founded at `now`, in microseconds since 1970.
    ///
    /// A later cluster gets a larger value, and so do its cursors, unless the earlier cluster has written 1,024 log
    /// entries in a microsecond. The value is larger than that of `backup` even if one of the clocks was wrong.
    package static func cursorBase(at now: UInt64, after backup: LeaseState?) -> UInt64 {
        guard let earlier = backup?.cursorBase, earlier >= now * 1_024 else { return now * 1_024 }
        return earlier + max(now / 1_000_000, 1)
    }
}
