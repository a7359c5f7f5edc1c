import FoundationEssentials
import HoldfastClient
import HoldfastCommandLine
import HoldfastUtilities

/// Claims the leases of one `lease run`, and tells the user what it waits for.
struct RunClaims: Sendable {
    let source: LeaseSource
    let contender: Contender
    /// When to stop waiting. Nil if there is no limit.
    let deadline: ContinuousClock.Instant?
    let isQuiet: Bool
    let unit: UnitReporter?
    /// Returns why this host could not run the command now. It can block.
    let hostProblem: @Sendable () -> String?
    let statusFile: String?
    private let lastReason = Locked<WaitReason?>(nil)
    private let isWaiting = Locked(true)

    /// Reads from the cluster whether the command has failed in an earlier `lease run` with the same holder name.
    func failureRecord(of lease: Lease) async throws -> FailureRecord? {
        let record = try await FailureRecord(
            of: lease,
            for: self.contender,
            client: self.source.client,
            until: self.deadline,
            onWait: self.reporter(lease, "the lease \(lease)")
        )
        if !self.isQuiet, let end = record?.penalty.end, .now < end {
            Notices.print("ignoring --priority for \(seconds(end.timeLeft)), because this holder's last run has failed")
        }
        return record
    }

    /// Waits until this process holds all of `leases`. If `areSlots` is true, they are the slots of one lease, and
    /// holding one of them is enough.
    func hold(_ leases: [Lease], areSlots: Bool, after penalty: FailurePenalty?) async throws -> [HeldLease] {
        defer { self.isWaiting.withLock { $0 = false } }
        let check = HostCheck(problem: self.hostProblem) { self.report($0, for: leases[0]) }
        let candidacy = Candidacy(
            for: leases[0],
            as: self.contender,
            penalty: penalty,
            check: check,
            until: self.deadline
        )
        do {
            if !areSlots { try await self.source.rejectNesting(leases) }
            let held = try await candidacy.hold { contender, deadline in
                try await areSlots
                    ? [self.holdAny(leases, as: contender, until: deadline)]
                    : self.holdAll(leases, as: contender, until: deadline)
            }
            // If an earlier message has told the user that `lease run` is waiting, also report that it now holds the
            // lease. Otherwise, the last line of the log would say that it is still waiting.
            if self.lastReason.withLock({ $0 }) != nil {
                Notices.print("holding the lease \(held[0].lease) with token \(held[0].token)")
            }
            return held
        } catch is CancellationError {
            // If a claim could not be withdrawn, print the warning here. Other errors include this warning in their
            // message, but a `CancellationError` has no message.
            if let warning = self.source.client?.lastFailedWithdrawal { Notices.print(warning) }
            throw CancellationError()
        }
    }

    /// Waits until this process holds all leases, and returns them in the order of `leases`.
    private func holdAll(_ leases: [Lease], as contender: Contender, until deadline: ContinuousClock.Instant?)
        async throws -> [HeldLease]
    {
        while true {
            var held: [HeldLease] = []
            do {
                // Every `lease run` claims its leases in the order of their names, so two of them cannot deadlock.
                for lease in leases.sorted(by: { $0.name < $1.name }) {
                    held.append(try await self.holdAny([lease], as: contender, until: deadline))
                }
            } catch {
                await held.release()
                throw error
            }
            if held.allSatisfy({ $0.isSafe && !$0.isRevoked && .now < $0.safeUntil - $0.grace }) {
                return leases.compactMap { lease in held.first { $0.lease == lease } }
            }
            // One lease was lost or revoked while this process waited for another lease. Release all of them, and start
            // again.
            await held.release()
        }
    }

    /// Waits until this process holds one of the leases in `slots`, and returns it.
    private func holdAny(_ slots: [Lease], as contender: Contender, until deadline: ContinuousClock.Instant?)
        async throws -> HeldLease
    {
        let description = slots.count == 1 ? "the lease \(slots[0])" : "one of the \(slots.count) slots of \(slots[0])"
        return try await self.source.hold(
            slots[0],
            slots: slots.count,
            as: contender,
            waiting: deadline?.timeLeft,
            onWait: self.reporter(slots[0], description)
        )
    }

    /// Tells the user why `lease run` has stopped competing for the lease. If `problem` is nil, reports that it
    /// competes again.
    private func report(_ problem: String?, for lease: Lease) {
        let text =
            problem.map { "not competing for the lease \(lease): \($0)" } ?? "competing for the lease \(lease) again"
        self.unit?.waits(text, .unavailable(text))
        self.writeStatus(problem: problem)
        if !self.isQuiet { Notices.print(text) }
    }

    /// Writes the state `waiting` to the status file. Does nothing once the wait is over, so that a late call cannot
    /// overwrite the state `held`.
    private func writeStatus(problem: String?) {
        self.isWaiting.withLock { isWaiting in
            if isWaiting { RunStatus(state: .waiting, reason: problem).writeInBackground(to: self.statusFile) }
        }
    }

    /// Returns a function that tells the user why `lease run` is waiting.
    private func reporter(_ lease: Lease, _ description: String) -> @Sendable (WaitReason) -> Void {
        { [waiting = self.deadline?.timeLeft] reason in
            guard waiting != .zero else { return }
            self.unit?.waits("waiting for \(description): \(reason)", reason)
            self.writeStatus(problem: reason.hasHolder ? nil : "\(reason)")
            guard !self.isQuiet else { return }
            // Print only the first problem of an outage, because each controller can report a different one.
            let previous = self.lastReason.withLock { exchange(&$0, with: reason) }
            if case (.unavailable?, .unavailable) = (previous, reason) { return }
            Task { Notices.print("waiting for \(description): \(reason)\(await self.since(reason, lease))") }
        }
    }

    /// Returns " since TIME" with the time at which the current holder got the lease, or an empty string if that time
    /// is unknown.
    private func since(_ reason: WaitReason, _ lease: Lease) async -> String {
        guard case .held(_, let token) = reason, let tenure = try? await self.source.client?.history(lease).last,
            tenure.token == token, let start = tenure.start
        else { return "" }
        return " since \(start.formatted(.iso8601))"
    }
}

extension [HeldLease] {
    /// Releases all leases at the same time.
    func release() async {
        await withDiscardingTaskGroup { group in
            for held in self {
                group.addTask { await held.releaseOrWarning().map(Notices.print) }
            }
        }
    }

    /// Releases all leases, and waits until this is confirmed, `limit` has passed or the task is cancelled.
    func release(within limit: Duration) async {
        await withDiscardingTaskGroup { group in
            for held in self {
                group.addTask {
                    if await held.release(within: .seconds(1)) { return }
                    Notices.print(
                        "trying for up to \(seconds(limit)) to release the lease \(held.lease), so that the next run can start sooner"
                    )
                    let isReleased = FirstResult<Bool>()
                    Task { isReleased.complete(.success(await held.release(within: limit))) }
                    if (try? await isReleased.valueUnlessCancelled()) != true { Notices.print(held.releaseWarning) }
                }
            }
        }
    }
}
