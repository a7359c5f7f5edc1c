/// The holder, fencing token and remaining time of a granted lease, as returned to clients.
package struct Grant: Hashable, Sendable {
    /// The holder. Its name is empty if the lease has ended in the meantime.
    package var holder: Holder
    package var token: FencingToken
    /// The rest of the granted time, in milliseconds of global time.
    package var remainingMilliseconds: UInt64
    /// The version of the lease's session, or 0 if the lease has no session.
    ///
    /// A session is itself stored as a lease, so the grant of a session has that session's own version. The version
    /// increases each time that the holder loses one of the session's leases without giving it up. So a client can use
    /// it to detect that a lease was taken away.
    ///
    /// For example, a client claims a lease in its session and later extends the session. If both results have the same
    /// version, the client still has the lease.
    package var sessionVersion: UInt64
    /// Whether the lease is known to have a pin, which keeps it from expiring.
    ///
    /// Only the result `held` sets this flag. `false` does not prove that there is no pin: a controller can answer
    /// `held` from its own copy of the state, without a log entry, and then does not set the flag.
    package var isPinned = false

    package init(holder: Holder, token: FencingToken, remainingMilliseconds: UInt64, sessionVersion: UInt64 = 0) {
        self.holder = holder
        self.token = token
        self.remainingMilliseconds = remainingMilliseconds
        self.sessionVersion = sessionVersion
    }
}

/// The result of applying an operation to the replicated state. It is the same on every replica.
package enum OperationResult: Hashable, Sendable {
    /// The claim or extension was successful. The lease does not expire before the remaining time has passed.
    case granted(Grant)
    /// The claim or extension had no effect, because another holder has the lease.
    case held(by: Grant)
    /// The extension or revoke had no effect, because the lease is free. A revoke that names a holder also gets this
    /// result if another holder has the lease.
    case notHeld
    /// Like `notHeld`, for a fencing token from before the cluster was restored. The holder may still have the restored
    /// lease, and can release it without a token.
    case heldBeforeRestore
    /// A claim asked for a lease that lasts as long as the holder's session, and had no effect. Either that session has
    /// ended or does not exist, or the holder already has the lease with a time limit of its own.
    case noSession
    case revoked
    /// An operator has revoked the lease, so it cannot be extended any more. It ends when the remaining time has
    /// passed.
    case revoking(remainingMilliseconds: UInt64)
    /// A pin or unpin was applied. The value is true if the lease had at least one pin afterwards.
    case pinned(Bool)
    /// An account, a model, a record or the `Restoration` has changed.
    case accountChanged
    /// The claim or extension had no effect, because the cluster grants nothing until it is open.
    case closed(Closed)
    /// The operation was not applied and never will be. Either its time limit `notAfter` has passed, or an earlier
    /// `resolve` has reported that it will never be applied.
    case expired
    /// The operation violates a rule that every replica checks. The text names the rule.
    case invalid(String)
    /// The operation would exceed a limit of the lease state, which the text names. The operation was not applied and
    /// never will be. To try again later, use a new operation id. Only a `resolve` can be repeated with the same id.
    case refused(String)
    /// The result of a `resolve`, which asks whether another operation was applied.
    ///
    /// Other commands can also get this result, but only as `resolved(.forgotten)`. Their outcome is then unknown.
    case resolved(Resolution)

    /// The possible texts of `refused`.
    enum Limit {
        static let leases = "the cluster has reached its limit of leases; try again later"
        static let candidates = "the lease or the cluster has reached its limit of candidates; try again later"
        static let pins = "the lease or the cluster has reached its limit of pins; remove some"
        static let tokens = "the cluster has no fencing tokens left and cannot grant leases any more"
        static let results = "too many recent operations; try again later"
    }
}

/// The answer to a `resolve`, which asks whether another operation was applied.
package indirect enum Resolution: Hashable, Sendable {
    /// The operation was applied and had this result. A grant in the result contains the current remaining time of the
    /// lease. If the lease has ended in the meantime, the grant has an empty holder and a remaining time of 0.
    case applied(OperationResult)
    /// The operation was a claim, an extension or a pin, and the rules denied it with this result.
    case denied(OperationResult)
    /// The operation was not applied and never will be.
    case never
    /// It is unknown whether the operation was applied. For example, its result may not be stored any more.
    case forgotten
}

/// A held lease in the replicated state.
package struct Lease: Hashable, Sendable {
    package var holder: Holder
    package var token: FencingToken
    /// The last millisecond of the granted time. The lease can only expire when global time is later than this.
    package var end: GlobalTime
    /// The rest of the granted time, in milliseconds. It is 0 if the granted time has passed but the lease is still
    /// held, for example because it is pinned.
    package var remainingMilliseconds: UInt64
    package var isPinned: Bool
    /// Whether an operator has revoked the lease. Such a lease ends when its granted time has passed, even if it is
    /// pinned.
    package var isRevoking: Bool
    /// The version of the lease's session, or 0 if the lease has no session; see `Grant.sessionVersion`.
    package var sessionVersion: UInt64

    package init(
        holder: Holder,
        token: FencingToken,
        end: GlobalTime,
        remainingMilliseconds: UInt64,
        isPinned: Bool,
        isRevoking: Bool,
        sessionVersion: UInt64 = 0
    ) {
        self.holder = holder
        self.token = token
        self.end = end
        self.remainingMilliseconds = remainingMilliseconds
        self.isPinned = isPinned
        self.isRevoking = isRevoking
        self.sessionVersion = sessionVersion
    }

    package var grant: Grant {
        Grant(
            holder: self.holder,
            token: self.token,
            remainingMilliseconds: self.remainingMilliseconds,
            sessionVersion: self.sessionVersion
        )
    }
}

/// An event that is reported when a lease gets or loses its holder. All replicas report the same events in the same
/// order.
package enum LeaseEvent: Hashable, Sendable {
    case claimed(LeaseKey, holder: Holder, token: FencingToken)
    case expired(LeaseKey, holder: Holder, token: FencingToken)
    case revoked(LeaseKey, holder: Holder, token: FencingToken)

    package var key: LeaseKey {
        switch self {
        case .claimed(let key, _, _), .expired(let key, _, _), .revoked(let key, _, _): key
        }
    }
}

extension [LeaseEvent] {
    /// Whether followers must learn of these events at once, for their watchers. If later log entries are in flight,
    /// only a hand-over is worth an extra message.
    package func areAwaited(isLatest: Bool) -> Bool { isLatest ? !self.isEmpty : self.containsHandover }

    /// Whether these events show a lease passing directly from one holder to the next. This happens if a candidate was
    /// waiting for the lease.
    private var containsHandover: Bool {
        zip(self, self.dropFirst()).contains { if case .claimed(let key, _, _) = $1 { key == $0.key } else { false } }
    }
}
