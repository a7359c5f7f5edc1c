import FoundationEssentials
import HoldfastHolding
import HoldfastUtilities
import HoldfastWire

/// A program that wants to hold a lease, with the settings for its claim.
public struct Contender: Sendable, Hashable {
    /// A name that no other process uses. It consists of the host name, the process id and a random part.
    ///
    /// The client puts the name of its account in front, as in `alice/host-12-x4k9`, because users can hold leases only
    /// under their own name.
    public static let defaultHolder: String = {
        let random = String(UInt64.random(in: .min ... .max), radix: 36).suffix(4)
        return "\(ProcessInfo.processInfo.hostName)-\(ProcessInfo.processInfo.processIdentifier)-\(random)"
    }()

    /// The name under which the lease is held. Even two contenders with the same name never hold the lease at the same
    /// time.
    public var holder: String
    /// How long the lease lasts after each extension, from 2 s to 24 h. If the program is killed, the next holder waits
    /// at most this long.
    public var duration: Duration
    /// The priority while waiting, from 0 to 100. The candidate with the highest priority gets the lease. If several
    /// have the same priority, the one that has waited longest gets it.
    public var priority: Int
    /// Whether a holder with a lower priority must give up the lease; see `ClaimRequest.requestsHandover`.
    public var requestsHandover: Bool
    /// The time that the program needs to stop its work if the lease cannot be extended, at most a quarter of
    /// `duration`. The default is a tenth of the duration, but at most 5 s.
    public var grace: Duration?
    /// A text that other clients can read during the tenure; see `ClaimRequest.value`.
    public var value: String?
    /// Whether to leave a lease in a store to others for a moment if this process was the last to release it.
    package var yieldsAfterRelease: Bool = true

    /// Creates a contender. The values are checked when it claims a lease.
    public init(
        holder: String = Contender.defaultHolder,
        for duration: Duration = .seconds(30),
        priority: Int = 0,
        requestsHandover: Bool = false,
        grace: Duration? = nil,
        value: String? = nil
    ) {
        self.holder = holder
        self.duration = duration
        self.priority = priority
        self.requestsHandover = requestsHandover
        self.grace = grace
        self.value = value
    }

    /// How long the client keeps trying to revoke the lease; see `HoldingTerms.longestRelease`.
    package var longestRelease: Duration { self.terms.longestRelease }

    var terms: HoldingTerms {
        var terms = HoldingTerms(duration: self.duration, grace: self.grace)
        terms.claimsDirectly = self.priority == 0 && !self.requestsHandover
        return terms
    }

    /// Returns a claim with a new random `ClaimRequest.instance`, so that two programs with the same holder name never
    /// hold the lease at the same time.
    func claim(of lease: Lease) throws(LeaseClientError) -> ClaimRequest {
        if let grace = self.grace, grace < .zero || grace > self.duration / 4 {
            throw LeaseClientError(.notValid, "the grace period must be at most a quarter of the lease's duration")
        }
        var claim = ClaimRequest(
            lease,
            holder: self.holder,
            instance: PrivateInstance.random(),
            for: self.duration,
            priority: self.priority
        )
        (claim.requestsHandover, claim.value) = (self.requestsHandover, self.value)
        return claim
    }
}

/// Why a contender does not have a lease yet.
@nonexhaustive public enum WaitReason: Sendable, Hashable, CustomStringConvertible {
    /// Another holder has the lease, with this fencing token.
    case held(by: String, token: UInt64)
    /// The lease of the named holder would have expired, but a pin keeps it from expiring.
    case pinned(to: String)
    /// The cluster cannot be reached, or cannot grant leases at present. The text describes the problem.
    case unavailable(String)
    /// A `LeaseStore` had no record of the lease, or one that no holder has released. It may have been deleted or
    /// edited while a holder works, so this contender waits this long.
    case missingRecord(wait: Duration)

    /// The reason as a text for users.
    public var description: String {
        switch self {
        case .held(let holder, _): "held by \(holder)"
        case .pinned(let holder):
            "pinned to \(holder), whose time has passed; an operator can remove the pin with 'holdfast lease unpin'"
        case .unavailable(let problem): problem
        case .missingRecord(let wait):
            "its record is new, was edited, or is from before a restart of the store, so this holder waits for \(wait.components.seconds) s in all, until any earlier holder has stopped"
        }
    }

    package var hasHolder: Bool { if case .unavailable = self { false } else { true } }

    /// Returns the error to throw when a contender stops waiting for `lease` for this reason.
    func error(for lease: Lease) -> LeaseClientError {
        switch self {
        case .held, .pinned: LeaseClientError(.leaseHeld, "the lease \(lease) is \(self)")
        case .unavailable, .missingRecord:
            LeaseClientError(.timedOut, "the lease \(lease) was not granted in time: \(self)")
        }
    }
}

extension LeaseClient {
    /// A warning about the latest claim that `hold` could not withdraw.
    package var lastFailedWithdrawal: String? { self.monitor.lastFailedWithdrawal.withLock { $0 } }

    /// Claims a lease, and extends it until you call `HeldLease.release()` or close the client.
    ///
    /// While another holder has the lease, the contender waits in the lease's queue of candidates. Two calls never hold
    /// the lease at the same time, even with the same contender. If the call throws an error, the client withdraws its
    /// claim. If the withdrawal fails, the error and the log report this. The cluster may then still grant the claim,
    /// which blocks the lease for at most 30 s.
    ///
    /// - Parameters:
    ///   - lease: the lease to hold.
    ///   - contender: the name, duration and priority of the claim.
    ///   - waiting: how long to wait for the lease. `nil` means no limit. With zero, the call does not wait for another
    ///     holder, and tries for 5 s to reach the cluster.
    ///   - onWait: called on any thread when the reason for waiting has changed. It must not block.
    /// - Throws: `LeaseClientError` or `CancellationError`. After the time `waiting`, the code is `leaseHeld` if
    ///   another holder has the lease, and otherwise `timedOut`.
    public func hold(
        _ lease: Lease,
        as contender: Contender = Contender(),
        waiting: Duration? = nil,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in }
    ) async throws -> HeldLease {
        try await self.hold(contender.claim(of: lease), terms: contender.terms, waiting: waiting, onWait: onWait)
    }

    func hold(
        _ claim: ClaimRequest,
        terms: HoldingTerms,
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in },
        onResult: (@Sendable (LeaseResult) -> Void)? = nil
    ) async throws -> HeldLease {
        var (claim, terms) = (claim, terms)
        terms.expectsOtherHolder = self.contended.withLock { $0.remove(claim.lease) != nil }
        claim.holder = self.configuration.resolving(holder: claim.holder)
        let operations = ControllerOperations(client: self)
        let report = { @Sendable [lease = claim.lease] (reason: WaitReason) in
            onWait(reason)
            guard case .held = reason else { return }
            self.contended.withLock { leases in
                if leases.count >= 1_024 { leases.removeAll() }
                leases.insert(lease)
            }
        }
        return try await HoldingRunner(
            claim,
            terms,
            waiting: waiting,
            operations,
            self.context,
            onWait: report,
            onResult: onResult
        ).hold()
    }

    /// Returns the status of each lease. Call this before claiming the leases. Like `hold`, this method keeps trying
    /// during an outage, until `deadline`.
    func check(
        _ leases: [Lease],
        until deadline: ContinuousClock.Instant?,
        attemptTimeout: Duration = LeaseClient.defaultTimeout,
        onWait: (WaitReason) -> Void
    ) async throws
        -> [LeaseStatus]
    {
        var isReported = false
        while true {
            do { return try await self.check(leases.map { CheckRequest($0) }, timeout: attemptTimeout) } catch let error
                as LeaseClientError
                where error.mayEndLater
            {
                if let deadline, deadline <= .now { throw error }
                if !exchange(&isReported, with: true) { onWait(.unavailable(error.message)) }
                try await self.loop.sleep(for: error.retryAfter ?? .milliseconds(500))
            }
        }
    }

    /// Claims a lease, runs `body`, and then revokes the lease.
    ///
    /// The lease is extended until `body` has returned, even after a cancellation. If the lease is lost, `body` is
    /// cancelled; see `HeldLease.untilLost()`. If `body` continues after that, only the fencing token protects the
    /// resource.
    ///
    /// `Contender` and `hold` explain the parameters.
    ///
    /// - Throws: the errors of `body` and of `hold`, or `LeaseClientError` with the code `leaseLost`.
    public func withLease<Value: Sendable>(
        _ lease: Lease,
        holder: String = Contender.defaultHolder,
        for duration: Duration = .seconds(30),
        waiting: Duration? = nil,
        priority: Int = 0,
        requestsHandover: Bool = false,
        grace: Duration? = nil,
        value: String? = nil,
        _ body: @escaping @Sendable (HeldLease) async throws -> Value
    ) async throws -> Value {
        let contender = Contender(
            holder: holder,
            for: duration,
            priority: priority,
            requestsHandover: requestsHandover,
            grace: grace,
            value: value
        )
        return try await self.hold(lease, as: contender, waiting: waiting).run(body)
    }
}

extension ContinuousClock.Instant {
    /// The time until this instant, or zero if it has passed.
    package var timeLeft: Duration { max(self - .now, .zero) }
}
