import HoldfastLeases

extension LeaseState {
    /// Converts a revoke that names a holder, but lacks the private part of its instance; see `PrivateInstance`. Its
    /// sender is not that holder. So the result is an operator's revoke of the holder's current tenure, which leaves
    /// the holder its granted time unless it is forced, and which a session notices. The state must be up to date.
    ///
    /// - Parameter queryID: an unused operation id.
    func operatorsRevoke(for operation: LeaseOperation, queryID: OperationID) -> LeaseOperation {
        guard case .revoke(let key, let holder?, let force) = operation.command else { return operation }
        // The tenure may have ended since an earlier attempt. The conversion would then give another command with the
        // same id, which is invalid. So ask for the outcome of the earlier attempt.
        guard self.storedResult(of: operation.id, key: key) == nil else {
            let query = LeaseCommand.resolve(key, operation.id, notAfter: operation.notAfter)
            return LeaseOperation(id: queryID, notAfter: .zero, command: query)
        }
        var revoke = operation
        revoke.command = .revoke(key, holder: nil, force: force)
        if let lease = self.lease(key), lease.holder == holder, operation.token ?? lease.token == lease.token {
            revoke.token = lease.token
        } else {
            // No lease has this token, so the outcome is `not-held`. The original revoke must not be sent, because a
            // candidate could get the lease before it is applied.
            revoke.token = FencingToken(UInt64(LeaseCallLimits.largestInteger))
        }
        return revoke
    }
}
