import Dispatch
import HoldfastUtilities

/// Finds out whether this host can run a service, for example whether its network link is up.
package struct HostCheck: Sendable {
    /// Returns why the host cannot run the service, or nil if it can. It may block.
    fileprivate let problem: @Sendable () -> String?
    /// Receives each new result of `problem`. It must not block.
    fileprivate let onChange: @Sendable (String?) -> Void

    package init(problem: @escaping @Sendable () -> String?, onChange: @escaping @Sendable (String?) -> Void) {
        self.problem = problem
        self.onChange = onChange
    }
}

/// Competes for the leases of a service, so that the healthy hosts get them. `lease run`, elections and agents all use
/// this type to wait for their leases.
///
/// The service is the program or task that runs under the leases. A host does not compete while it fails its
/// `HostCheck`. After its service has failed, the host competes without its priority until its `FailurePenalty` has
/// ended.
package struct Candidacy: Sendable {
    /// A function that waits until this process holds all leases of the service, but not beyond `deadline`. If the
    /// function throws, the process holds none of the leases.
    package typealias Claim = @Sendable (Contender, _ deadline: ContinuousClock.Instant?) async throws -> [HeldLease]

    private static let checkInterval = Duration.seconds(1)
    /// A check counts as failed if it takes longer than this, for example because a network file system hangs.
    private static let longestCheck = Duration.seconds(10)

    private let lease: Lease
    private let contender: Contender
    private let penalty: FailurePenalty?
    private let check: HostCheck?
    private let deadline: ContinuousClock.Instant?
    private let checks = DispatchQueue(label: "checking the host")

    /// - Parameter lease: the lease to name in error messages.
    package init(
        for lease: Lease,
        as contender: Contender,
        penalty: FailurePenalty? = nil,
        check: HostCheck?,
        until deadline: ContinuousClock.Instant? = nil
    ) {
        self.lease = lease
        self.contender = contender
        self.penalty = penalty
        self.check = check
        self.deadline = deadline
    }

    /// Calls `claim` until it returns the leases. Throws the errors of `claim`, or `timedOut` if the host still fails
    /// its check at the deadline.
    package func hold(_ claim: @escaping Claim) async throws -> [HeldLease] {
        var ordinary = self.contender
        (ordinary.priority, ordinary.requestsHandover) = (0, false)
        while let end = self.penalty?.end, .now < end {
            do {
                if let held = try await self.attempt(claim, as: ordinary, until: min(end, self.deadline ?? end)) {
                    return held
                }
            } catch let error as LeaseClientError where error.code == .leaseHeld || error.mayEndLater {
                if let deadline = self.deadline, deadline <= max(end, .now) { throw error }
                break
            }
        }
        while true {
            if let held = try await self.attempt(claim, as: self.contender, until: self.deadline) { return held }
        }
    }

    /// Makes one attempt to get the leases. If the host fails its health check (`HostCheck`), this method does not
    /// claim. It waits until the check passes again, and returns nil. If the host passes the check, this method calls
    /// `claim`. If the check begins to fail while `claim` waits, it cancels the claim and returns nil.
    private func attempt(_ claim: @escaping Claim, as contender: Contender, until limit: ContinuousClock.Instant?)
        async throws -> [HeldLease]?
    {
        guard let check = self.check else { return try await claim(contender, limit) }
        guard try await self.problem(check) == nil else {
            try await self.untilRepaired(check)
            return nil
        }
        return try await withThrowingTaskGroup(of: [HeldLease]?.self) { group in
            group.addTask { try await claim(contender, limit) }
            group.addTask {
                repeat {
                    try await ClientLoop.deadlines.sleep(for: Self.checkInterval)
                } while try await self.problem(check) == nil
                return nil
            }
            let first = await group.nextResult() ?? .failure(CancellationError())
            // A cancelled claim stops waiting for the leases, but they may have been granted just before. Release them
            // in that case.
            group.cancelAll()
            for held in (try? await group.next()).flatMap(\.self) ?? [] { await held.release() }
            return try first.get()
        }
    }

    private func untilRepaired(_ check: HostCheck) async throws {
        var reported: String?
        while let problem = try await self.problem(check) {
            if exchange(&reported, with: problem) != problem { check.onChange(problem) }
            let timeLeft = self.deadline?.timeLeft ?? Self.checkInterval
            guard timeLeft > .zero else { throw WaitReason.unavailable(problem).error(for: self.lease) }
            try await ClientLoop.deadlines.sleep(for: min(timeLeft, Self.checkInterval))
        }
        if reported != nil { check.onChange(nil) }
    }

    private func problem(_ check: HostCheck) async throws -> String? {
        let result = FirstResult<String?>()
        self.checks.async { result.complete(.success(check.problem())) }
        let timer = ClientLoop.deadlines.schedule(after: Self.longestCheck) {
            result.complete(.success("the check of its files and its network link does not finish"))
        }
        defer { ClientLoop.deadlines.cancel(timer) }
        return try await result.valueUnlessCancelled()
    }
}
