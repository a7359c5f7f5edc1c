/// How urgent an operation is and what it costs, according to one replica. This affects only when the operation is
/// proposed, and never its result.
///
/// An operation is *due* if it renews a lease after a quarter of its duration, revokes a held lease, or belongs to the
/// controllers. Any other operation ranks as a claim, because a client can send any number of such operations.
package struct Assessment: Sendable, Hashable {
    /// Whether an operation can wait for others, to share a message and a log entry with them.
    package enum Urgency: Sendable, Hashable {
        /// A program may be waiting for the result, as for a claim, a revoke or the first extension after a grant.
        case immediate
        /// A due renewal that its holder has sent late. Its lease has this many milliseconds left.
        case late(UInt64)
        /// A due renewal in time, or a repeated candidacy. The lease or the candidacy has this many milliseconds left.
        case routine(UInt64)
    }

    package var operationClass: OperationClass
    package var isDue = true
    /// For a renewal by the current holder, the remaining time of the lease in milliseconds.
    package var remainingMilliseconds: UInt64?
    package var urgency = Urgency.immediate
    /// How much of a log entry's limit the operation uses, in bytes.
    package var bytes: Int
    /// The number of results that the replica stores.
    package var storedResults = 0
    /// How long the replicas would store the operation's result, in seconds.
    package var resultSeconds = 0
    package var isSession = false
    /// For a renewal or a revoke, the token of the tenure. Otherwise 0.
    package var token: UInt64 = 0
    /// `addedBytes` is how many bytes the operation would add to the state. `stateBytes` is the current size of the
    /// state.
    package var addedBytes = 0
    package var stateBytes = 0

    package init(_ operationClass: OperationClass, bytes: Int) {
        self.operationClass = operationClass
        self.bytes = bytes
    }

    /// Assesses an operation by its kind alone. `nil` stands for a linearizable read.
    package init(_ operation: LeaseOperation?) {
        let operationClass = operation.map {
            $0.command.key?.isSingularController == true ? .critical : OperationClass($0.kind)
        }
        self.init(operationClass ?? .read, bytes: operation?.approximateBytes ?? 64)
    }

    /// The class in whose queue this operation waits. An operation that is not due waits with the claims.
    package var rank: OperationClass { self.isDue ? self.operationClass : .claim }

    /// Sets `resultSeconds`. Call this again when the operation's `notAfter` has changed.
    package mutating func setResultSeconds(of operation: LeaseOperation, now: GlobalTime) {
        var notAfter = operation.notAfter
        if case .resolve(_, _, let queried) = operation.command { notAfter = max(notAfter, queried) }
        let timeLeft = min(now.milliseconds(until: notAfter), LeaseLimits.notAfterHorizonMilliseconds)
        self.resultSeconds = Int(timeLeft + LeaseLimits.resolveWindowMilliseconds) / 1_000 + 1
    }
}

extension LeaseState {
    /// Assesses an operation, or a linearizable read if `operation` is `nil`.
    package func assess(_ operation: LeaseOperation?) -> Assessment {
        var assessment = Assessment(operation)
        guard let operation, let key = operation.command.key else { return assessment }
        // Only claims and extensions of the controllers' own leases are always due. Pins and revokes of these leases
        // are assessed as usual, because operators can send them too.
        guard !(key.isSingularController && operation.kind.requestsLease) else { return assessment }
        assessment.isDue = false
        assessment.storedResults = self.results.count
        assessment.setResultSeconds(of: operation, now: self.globalTime)

        (assessment.addedBytes, assessment.stateBytes) = (self.growth(by: operation.command).bytes, self.bytes)
        // Replicas copy the lease's list of pins for each such operation.
        if operation.kind == .pin || operation.kind == .unpin { assessment.bytes += 16 * self.pins(key).count }
        guard let slot = self.table.slot(of: key) else { return assessment }
        let lease = self.table.leases[slot]
        let isHolder = operation.holder.map { self.table.isHeld(slot, by: $0) } ?? true
        if operation.kind == .revoke || operation.kind == .claim && !isHolder {
            // Replicas may have to search all candidates. The extra size limits the time that they need for one log
            // entry.
            assessment.bytes += 8 * (self.table.candidates.byLease[key]?.count ?? 0)
        }
        if !isHolder, case .candidate(_, let holder, _, _, requestsHandover: false) = operation.command,
            case .time(let end)? = self.table.candidates.find(holder, for: key)?.candidate.end
        {
            assessment.urgency = .routine(self.remaining(end))
        }
        guard isHolder, operation.token?.rawValue ?? lease.token == lease.token else { return assessment }
        // An operation that changes nothing must not count as due. Otherwise a client could send it any number of times
        // with a high priority.
        guard self.canTakeEffect(operation, on: key, slot) else { return assessment }
        (assessment.isDue, assessment.token) = (operation.kind == .revoke, lease.token)
        guard let requested = operation.command.milliseconds, requested > 0, !lease.isInSession, !lease.isRevoking
        else { return assessment }

        let remaining = self.remaining(lease.end)
        (assessment.operationClass, assessment.remainingMilliseconds) = (.extend, remaining)
        assessment.isSession = key.isSession
        // When an overloaded cluster grants longer extensions, holders renew while more time is left. Claims and
        // sessions never get longer grants.
        let percent = operation.kind == .extend && !key.isSession ? self.durationPercent : 100
        assessment.isDue = remaining * 400 / 3 / requested <= percent
        if assessment.isDue, lease.token <= self.tokenBySecond.previous.rawValue {
            assessment.urgency = remaining * 5 >= requested * 2 ? .routine(remaining) : .late(remaining)
        }
        return assessment
    }

    /// Returns false if an operation on a held lease is expired, repeated or invalid.
    private func canTakeEffect(_ operation: LeaseOperation, on key: LeaseKey, _ slot: Int) -> Bool {
        if case .revoke(_, holder: nil, force: false) = operation.command, self.table.leases[slot].isRevoking {
            return false
        }
        return operation.holder.flatMap(LeaseLimits.violation(of:)) == nil
            && operation.command.milliseconds.map(LeaseLimits.durationMilliseconds.contains) != false
            && (operation.notAfter == .zero || (self.globalTime...self.horizon).contains(operation.notAfter))
            && self.storedOutcome(of: operation.id, model: key.model) == nil
    }
}
