import FoundationEssentials
import HoldfastUtilities

/// Keeps a preferred host whose service fails from stopping the healthy one again and again.
enum HandoverBackoff {
    private static let delays = ExponentialBackoff(first: .seconds(15), longest: .seconds(3_600))
    private static let shortTenure = Duration.seconds(120)
    /// Older tenures do not count.
    private static let memory = Duration.seconds(86_400)

    /// How long a holder must still wait before it asks for a hand-over. The time doubles with each of its short tenures in a row.
    ///
    /// - Parameter timeToFail: how long a service that never works can keep the lease.
    static func delay(of holder: String, after tenures: [Tenure], timeToFail: Duration, now: Date) -> Duration {
        func age(_ date: Date?) -> Duration { .seconds(now.timeIntervalSince(date ?? now)) }
        let short = tenures.filter { $0.holder == holder }.reversed().prefix {
            $0.start != nil && age($0.start) - age($0.end) < Self.shortTenure + timeToFail && age($0.end) < Self.memory
        }
        guard let latest = short.first else { return .zero }
        // The dates are from the leader's clock, which can be ahead.
        return max(Self.delays.delay(afterFailures: short.count, random: 1) - max(age(latest.end), .zero), .zero)
    }
}

extension LeaseClient {
    /// Works like `hold`, but waits as an ordinary candidate until `HandoverBackoff` allows a hand-over.
    package func holdForService(
        _ lease: Lease,
        as contender: Contender,
        waiting: Duration? = nil,
        timeToFail: Duration = .zero,
        onDelay: (Duration) -> Void = { _ in },
        onWait: @escaping @Sendable (WaitReason) -> Void
    ) async throws -> HeldLease {
        guard contender.requestsHandover, waiting != .zero else {
            return try await self.hold(lease, as: contender, waiting: waiting, onWait: onWait)
        }
        let deadline = waiting.map { ContinuousClock.now + $0 }
        func limited(_ time: Duration) -> Duration {
            deadline.map { max(min($0 - .now, time), .milliseconds(1)) } ?? time
        }
        var ordinary = contender
        ordinary.requestsHandover = false
        var delay: Duration?
        while delay == nil {
            delay = await self.handoverDelay(
                lease,
                contender,
                timeToFail: timeToFail,
                timeout: limited(Self.defaultTimeout)
            )
            guard delay != .zero else { break }
            if let delay {
                onDelay(delay)
                // Otherwise, two broken hosts could pass the lease between them.
                ordinary.priority = 0
            }
            do {
                return try await self.hold(
                    lease,
                    as: ordinary,
                    waiting: limited(delay ?? Self.defaultTimeout),
                    onWait: onWait
                )
            } catch let error as LeaseClientError where [.leaseHeld, .timedOut].contains(error.code) {
                if let deadline, .now >= deadline { throw error }
            }
        }
        return try await self.hold(lease, as: contender, waiting: waiting.map(limited), onWait: onWait)
    }

    /// Returns nil while the cluster is not available.
    private func handoverDelay(_ lease: Lease, _ contender: Contender, timeToFail: Duration, timeout: Duration) async
        -> Duration?
    {
        do {
            let holder = self.configuration.resolving(holder: contender.holder)
            return HandoverBackoff.delay(
                of: holder,
                after: try await self.history(lease, timeout: timeout),
                timeToFail: timeToFail,
                now: Date()
            )
        } catch {
            // After a lasting error, go on without a delay. The claim then reports that error if it applies there too.
            return (error as? LeaseClientError)?.mayEndLater == true ? nil : .zero
        }
    }
}
