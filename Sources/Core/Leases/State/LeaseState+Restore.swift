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
}
