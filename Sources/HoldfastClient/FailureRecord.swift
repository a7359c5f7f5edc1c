import HoldfastHolding
import HoldfastUtilities

/// Counts how often in a row a service that runs under a lease has failed. Only contenders with a priority have such a
/// count. It determines how long the contender must compete without its priority (`FailurePenalty`). Create a new
/// `FailureRecord` each time the contender gets the lease.
///
/// There is one count for each holder name. Only one process uses `Contender.defaultHolder`, so the client stores the
/// count for this name in memory.
///
/// For any other name, the count is stored in the cluster, as the value of a separate lease in the namespace
/// `failures`. This lease is claimed when the service starts, and revoked only after a planned stop. So if the process
/// is killed, the lease remains until it expires, and the next process reads the count. If the lease cannot be claimed,
/// the only consequence is that the next process keeps its priority.
package struct FailureRecord: Sendable {
    /// A number of failures that the client stores in memory, and the time at which this number expires.
    struct Count {
        let failures: Int
        let expiry: ContinuousClock.Instant
    }

    private enum Event {
        case provedHealthy
        case ended(hasFailed: Bool)
    }

    /// Earlier failures no longer count after the service has worked for this long.
    private static let healthyAfter = Duration.seconds(120)
    /// The failure count is stored in a lease of its own, which lasts at least this much longer than the
    /// `FailurePenalty`. So the count still exists when a service restarts after a long delay.
    private static let margin = Duration.seconds(300)

    package let penalty: FailurePenalty
    private let client: LeaseClient
    private let lease: Lease
    private let holder: String
    private let isInCluster: Bool
    private let previous: (failures: Int, token: UInt64?)
    /// If the service keeps running until this time, its earlier failures no longer count.
    private let healthyAt = Locked<ContinuousClock.Instant?>(nil)
    private let events = AsyncStream.makeStream(of: Event.self)
    private let isWritten = FirstResult<Void>()

    /// Reads the failure count that an earlier holder of the lease `service` has left under the same holder name.
    ///
    /// Returns nil for a contender without a priority. The count only serves to suspend the priority after a failure,
    /// and a contender without a priority queues behind the other candidates anyway.
    package init?(
        of service: Lease,
        for contender: Contender,
        client: LeaseClient?,
        until deadline: ContinuousClock.Instant? = nil,
        onWait: (WaitReason) -> Void
    ) async throws {
        guard let client, contender.priority > 0 else { return nil }
        self.client = client
        self.holder = client.configuration.resolving(holder: contender.holder)
        self.isInCluster = contender.holder != Contender.defaultHolder
        // Shorten each part, because the joined name could otherwise exceed the length limit for lease names.
        let parts = [self.holder, service.namespace, service.name].map {
            String(decoding: $0.utf8.suffix(160), as: UTF8.self)
        }
        let lease = Lease(parts.joined(separator: ":"), namespace: "failures", model: service.model)
        self.lease = lease
        let timeLeft: Duration?
        if self.isInCluster {
            let status = try await client.check([lease], until: deadline, onWait: onWait)[0]
            let isOutdated = client.outdatedRecords.withLock { $0.contains(status.lease) }
            let failures = status.holder == self.holder && !isOutdated ? status.value.flatMap { UInt32($0) } : nil
            self.previous = (Int(failures ?? 0), status.token)
            timeLeft = status.expiresIn
        } else {
            let count = client.failureCounts.withLock { $0[lease] }.flatMap { .now < $0.expiry ? $0 : nil }
            self.previous = (count?.failures ?? 0, nil)
            timeLeft = count?.expiry.timeLeft
        }
        self.penalty = FailurePenalty(failures: self.previous.failures, limit: timeLeft)
    }

    private static func lifetime(failures: Int) -> Duration {
        FailurePenalty.time(afterFailures: failures) * 1.5 + Self.margin
    }

    /// Increases the stored failure count in advance, so that the run counts as a failure if the process is killed. The
    /// count is written in the background. Keeps extending the lease that stores the count until `serviceEnded` is
    /// called.
    ///
    /// - Parameter timeToFail: the longest time for which the service can keep its lease if it never becomes healthy.
    package func serviceStarted(timeToFail: Duration = .zero) {
        let healthyAt = ContinuousClock.now + Self.healthyAfter + timeToFail
        self.healthyAt.withLock { $0 = healthyAt }
        guard self.isInCluster else { return }
        self.client.loop.start {
            let timer = self.client.loop.schedule(after: healthyAt.timeLeft) {
                self.events.continuation.yield(.provedHealthy)
            }
            await self.remove(token: self.previous.token)
            var held = await self.write(failures: self.previous.failures + 1)
            for await event in self.events.stream {
                // Stop extending the lease that stores the failure count. Here `release` does not revoke the lease,
                // because `write` has claimed it with `sharesInstance`.
                await held?.release()
                if case .ended(hasFailed: true) = event { break }
                await self.remove(token: held?.token)
                guard case .provedHealthy = event else { break }
                held = await self.write(failures: 1)
            }
            self.client.loop.cancel(timer)
            self.isWritten.complete(.success(()))
        }
    }

    /// Keeps the stored failure count if the service has failed, and otherwise deletes the count. Waits up to two
    /// seconds for that to finish. Call this after releasing the lease under which the service ran.
    package func serviceEnded(hasFailed: Bool) async {
        guard self.isInCluster else { return self.countInMemory(hasFailed: hasFailed) }
        self.client.outdatedRecords.withLock { records in
            if hasFailed { records.remove(self.lease) } else { records.insert(self.lease) }
        }
        self.events.continuation.yield(.ended(hasFailed: hasFailed))
        self.client.loop.schedule(after: .seconds(2)) { self.isWritten.complete(.success(())) }
        try? await self.isWritten.value()
    }

    private func countInMemory(hasFailed: Bool) {
        let hasProvedHealthy = self.healthyAt.withLock { $0?.timeLeft == .zero }
        let failures = hasProvedHealthy ? 1 : self.previous.failures + 1
        let count = Count(failures: failures, expiry: .now + Self.lifetime(failures: failures))
        self.client.failureCounts.withLock { counts in
            counts[self.lease] = hasFailed ? count : nil
            if hasFailed { counts = counts.filter { .now < $0.value.expiry } }
        }
    }

    private func write(failures: Int) async -> HeldLease? {
        var terms = HoldingTerms(duration: Self.lifetime(failures: failures))
        (terms.longestClaim, terms.sharesInstance) = (terms.duration, true)
        var claim = ClaimRequest(self.lease, holder: self.holder, for: terms.duration)
        claim.value = "\(failures)"
        // Use no monitor, so that this internal lease, which only stores the failure count, does not appear in the
        // client's log and metrics.
        let context = HoldingContext(monitor: .none, loop: self.client.loop)
        return try? await HoldingRunner(
            claim,
            terms,
            waiting: .zero,
            ControllerOperations(client: self.client),
            context
        ).hold()
    }

    private func remove(token: UInt64?) async {
        guard let token, let result = try? await self.client.revoke(self.lease, holder: self.holder, token: token)
        else { return }
        if result.outcome == .applied { self.client.outdatedRecords.withLock { _ = $0.remove(self.lease) } }
    }
}
