import HoldfastHolding
import HoldfastUtilities

/// Counts how often in a row the service of a contender with a priority has failed. The count determines the
/// `FailurePenalty`. Create a new `FailureRecord` for each tenure.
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
    /// The lease that stores the failure count lasts at least this much longer than the penalty. So a service with a
    /// long restart delay still finds the count.
    private static let margin = Duration.seconds(300)

    package let penalty: FailurePenalty
    private let client: LeaseClient
    private let lease: Lease
    private let holder: String
    private let isInCluster: Bool
    private let previous: (failures: Int, token: UInt64?)
    /// The time at which the service will have run for long enough that its earlier failures no longer count.
    private let healthyAt = Locked<ContinuousClock.Instant?>(nil)
    private let events = AsyncStream.makeStream(of: Event.self)
    private let isWritten = FirstResult<Void>()

    /// Reads the failure count that an earlier holder of the lease `service` has left under the same holder name.
    ///
    /// Returns nil for a contender without a priority. Such a contender needs no penalty, because it queues behind the
    /// other candidates anyway.
    package init?(
        of service: Lease,
        for contender: Contender,
        client: LeaseClient,
        until deadline: ContinuousClock.Instant? = nil,
        onWait: (WaitReason) -> Void
    ) async throws {
        guard contender.priority > 0 else { return nil }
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

    /// Stores an increased failure count in the background, so that a killed process counts as failed. Keeps extending
    /// the lease that stores the count until `serviceEnded` is called.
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
                // This only stops extending the record. It does not revoke the record's lease.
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

    /// Keeps the record if the service has failed, and otherwise removes it. Waits up to two seconds for this change.
    /// Call this after the release of the service's lease.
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
        // The client's log and metrics do not count the record as a lease of the program.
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
