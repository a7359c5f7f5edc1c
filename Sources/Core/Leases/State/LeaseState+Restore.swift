import Utilities

extension LeaseState {
    /// Returns the first state of a new cluster that is restored from this one.
    ///
    /// Leases keep their holders and their remaining time, but get new tokens, because later holders may have used larger ones than
    /// those in this state. Pins and accounts are kept. Sessions, candidates and the outcomes of operations are not.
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
            key.name.withBytes { name in
                lease.holder.text.withBytes {
                    _ = new.table.insert(name, in: key, hash: KeyedHash.process(key), holder: $0, record)
                }
            }
        }
        new.accounts = self.accounts
        new.accounts.records = self.accounts.records.filter { keepsAccount($0.key) }
        return new
    }
}
