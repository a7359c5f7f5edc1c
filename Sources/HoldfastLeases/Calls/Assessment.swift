/// How urgent an operation is and what it costs, judged from one controller's copy of the lease state. This affects
/// only when the leader proposes the operation, and never its result.
///
/// An operation is *due*, and gets a high priority, in three cases: it renews a lease after at least a quarter of the
/// lease's duration, it revokes a held lease, or it belongs to the controllers. Any other operation gets the low
/// priority of a claim, because a client can send any number of such operations.
package struct Assessment: Sendable, Hashable {
    /// Whether an operation may be held back, so that it can share a network message and a log entry with other
    /// operations.
    package enum Urgency: Sendable, Hashable {
        /// A program may be waiting for the result, as for a claim, a revoke or the first extension after a grant.
        case immediate
        /// A renewal that arrives when less than 40% of the requested duration is left. The value is the lease's
        /// remaining time in milliseconds.
        case late(UInt64)
        /// A renewal that arrives with enough time to spare, or a request to stay a candidate for a lease. The value is
        /// the remaining time of the lease or the candidacy, in milliseconds.
        case routine(UInt64)
        /// A routine operation that has arrived at a moment at which other clients renew too. Instead of each
        /// controller, the leader collects these operations, for at most this time.
        case shared(Duration)
    }

    package var operationClass: OperationClass
    package var isDue = true
    /// For a renewal by the current holder, the remaining time of the lease in milliseconds.
    package var remainingMilliseconds: UInt64?
    package var urgency = Urgency.immediate
    /// How many bytes the operation counts towards the size limit of a log entry.
    package var bytes: Int
    /// How many results of recent operations the lease state stores. Results are kept to recognize repeated operations.
    package var storedResults = 0
    /// How long the replicas would store the operation's result, in seconds.
    package var resultSeconds = 0
    package var isSession = false
    /// For a renewal or a revoke, the current fencing token of the lease. Otherwise 0.
    package var token: UInt64 = 0
    /// `addedBytes` is how many bytes the operation would add to the state. `stateBytes` is the current size of the
    /// state.
    package var addedBytes = 0
    package var stateBytes = 0

    package init(_ operationClass: OperationClass, bytes: Int) {
        self.operationClass = operationClass
        self.bytes = bytes
    }

    /// Assesses an operation without reading the lease state. `nil` stands for a linearizable read.
    package init(_ operation: LeaseOperation?) {
        let operationClass = operation.map {
            $0.command.key?.isSingularController == true ? .critical : OperationClass($0.kind)
        }
        self.init(operationClass ?? .read, bytes: operation?.approximateBytes ?? 64)
    }

    /// The class that decides in which of the leader's queues this operation waits. If `isDue` is false, the operation
    /// waits with the claims, which are rejected first in an overload.
    package var rank: OperationClass { self.isDue ? self.operationClass : .claim }

    /// Computes `resultSeconds` from the operation's deadline, `notAfter`. Call this again when that deadline has
    /// changed.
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
        // Claims and extensions of the controllers' own leases always keep their high priority. Pins and revokes of
        // these leases are assessed like those of any other lease, because operators can send them too.
        guard !(key.isSingularController && operation.kind.requestsLease) else { return assessment }
        assessment.isDue = false
        assessment.storedResults = self.results.count
        assessment.setResultSeconds(of: operation, now: self.currentTime)

        (assessment.addedBytes, assessment.stateBytes) = (self.growth(by: operation.command).bytes, self.bytes)
        // Count extra bytes for a pin or an unpin, because every replica must copy the lease's list of pins to apply
        // it.
        if operation.kind == .pin || operation.kind == .unpin { assessment.bytes += 16 * self.pins(key).count }
        guard let slot = self.table.slot(of: key) else { return assessment }
        let lease = self.table.leases[slot]
        let isHolder = operation.holder.map { self.table.isHeld(slot, by: $0) } ?? true
        if operation.kind == .revoke || operation.kind == .claim && !isHolder {
            // To apply this operation, replicas may have to search all candidates for the lease. Count extra bytes, so
            // that fewer such operations fit into one log entry and the entry stays quick to apply.
            assessment.bytes += 8 * (self.table.candidates.byLease[key]?.count ?? 0)
        }
        if !isHolder, case .candidate(_, let holder, _, _, requestsHandover: false) = operation.command,
            case .time(let end)? = self.table.candidates.find(holder, for: key)?.candidate.end
        {
            assessment.urgency = self.routine(operation, remaining: self.remaining(end))
        }
        guard isHolder, operation.token?.rawValue ?? lease.token == lease.token else { return assessment }
        // If the operation would change nothing, leave it at the low priority. Otherwise a client could send it any
        // number of times with a high priority.
        guard self.canTakeEffect(operation, on: key, slot) else { return assessment }
        (assessment.isDue, assessment.token) = (operation.kind == .revoke, lease.token)
        guard let requested = operation.command.milliseconds, requested > 0, !lease.isInSession, !lease.isRevoking
        else { return assessment }

        let remaining = self.remaining(lease.end)
        (assessment.operationClass, assessment.remainingMilliseconds) = (.extend, remaining)
        assessment.isSession = key.isSession
        // A renewal gets a high priority (`isDue`) when at most three quarters of the granted duration are left. During
        // an overload, an extension is granted for `durationPercent` of the requested duration, so use that longer
        // duration here. Claims and sessions always get only the requested duration.
        let percent = operation.kind == .extend && !key.isSession ? self.durationPercent : 100
        assessment.isDue = remaining * 400 / 3 / requested <= percent
        if assessment.isDue, lease.token <= self.tokenBySecond(at: self.currentTime).previous.rawValue {
            assessment.urgency =
                remaining * 5 >= requested * 2 ? self.routine(operation, remaining: remaining) : .late(remaining)
        }
        return assessment
    }

    private func routine(_ operation: LeaseOperation, remaining: UInt64) -> Assessment.Urgency {
        self.sharedDelay(of: operation, remaining: remaining).map { .shared($0) } ?? .routine(remaining)
    }

    /// Returns false if an operation would not change the held lease in `slot`, because the operation is too late,
    /// repeated or invalid.
    private func canTakeEffect(_ operation: LeaseOperation, on key: LeaseKey, _ slot: Int) -> Bool {
        if case .revoke(_, holder: nil, force: false) = operation.command, self.table.leases[slot].isRevoking {
            return false
        }
        return operation.holder.flatMap(LeaseLimits.violation(of:)) == nil
            && operation.command.milliseconds.map(LeaseLimits.durationMilliseconds.contains) != false
            && (operation.notAfter == .zero || (self.currentTime...self.horizon).contains(operation.notAfter))
            && self.storedOutcome(of: operation.id, model: key.model) == nil
    }
}
