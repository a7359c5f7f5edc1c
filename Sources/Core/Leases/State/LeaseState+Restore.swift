extension LeaseState {
    /// Returns the first state of a new cluster that is restored from this one.
    ///
    /// Leases keep their holders and their remaining time, but get new tokens, because later holders may have used
    /// larger ones than those in this state. Pins and accounts are kept. Sessions, candidates, old tokens and the
    /// outcomes of operations are not.
    ///
    /// - Parameters:
    ///   - tokensAbove: all tokens will be larger than this one, and than all tokens of this state.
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
