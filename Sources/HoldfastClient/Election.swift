import HoldfastUtilities
package import Logging

/// Elects one leader among all programs that use the same lease. Thread-safe.
///
/// ```swift
/// try await Election("scheduler", client: client).run { lease in
///     while true { try await schedule(fencedBy: lease.token) }
/// }
/// ```
public struct Election: Sendable {
    /// A change in an election.
    @nonexhaustive public enum Event: Sendable, Hashable {
        /// This program has become the leader, with this fencing token.
        case startedLeading(token: UInt64)
        /// This program is no longer the leader, and its work has ended.
        case stoppedLeading(reason: String)
        /// The current leader, which can be this program. Sent at the beginning and after each change. The holder is
        /// `nil` if there is no leader.
        case leader(LeaseStatus)
    }

    /// The lease whose holder is the leader.
    public let lease: Lease
    package let source: LeaseSource
    private let contender: Contender
    private let session: LeaseSession?

    /// Creates an election in which this program takes part as `contender`.
    ///
    /// If a contender with a priority fails or is killed while it leads, the next contender with the same holder name
    /// competes without its priority for 15 s. That time doubles with each failure in a row.
    public init(_ lease: Lease, client: LeaseClient, as contender: Contender = Contender()) {
        self.init(lease, source: .cluster(client), as: contender)
    }

    /// Creates an election whose lease is kept in `store`, such as Kubernetes, instead of a cluster of Holdfast.
    ///
    /// The contender cannot have a priority, and the lease no namespace or model. If the store has no record of the
    /// lease, the first leader begins after one duration of the lease.
    public init(_ lease: Lease, store: any LeaseStore, as contender: Contender = Contender()) {
        self.init(lease, source: .store(store), as: contender)
    }

    package init(_ lease: Lease, source: LeaseSource, as contender: Contender) {
        (self.lease, self.source, self.contender, self.session) = (lease, source, contender, nil)
    }

    /// Creates an election whose lease is held in `session`. The election ends when the session ends.
    ///
    /// Use this for many elections in one program, because only the session has to be extended. `Contender` explains
    /// the parameters.
    public init(_ lease: Lease, session: LeaseSession, priority: Int = 0, value: String? = nil) {
        self.lease = lease
        self.source = .cluster(session.client)
        self.contender = Contender(priority: priority, value: value)
        self.session = session
    }

    /// Waits until this program holds the lease, or one of its slots (see `Lease.slots`). If this method returns a
    /// `FailureRecord`, the caller must call the record's `serviceEnded` when the tenure has ended.
    ///
    /// - Parameters:
    ///   - timeToFail: the longest time for which the service can keep the lease if it never becomes healthy.
    ///   - logger: receives a notice if the contender must wait without its priority because of an earlier failure.
    package func beginTenure(
        slots: Int = 1,
        check: HostCheck? = nil,
        timeToFail: Duration = .zero,
        logger: Logger? = nil,
        onWait reportWait: @escaping @Sendable (WaitReason) -> Void
    ) async throws -> (held: HeldLease, record: FailureRecord?) {
        let hasWarned = Locked(false)
        @Sendable func onWait(_ reason: WaitReason) {
            // Warn once in each outage, although the text of the problem can change.
            if !hasWarned.withLock({ exchange(&$0, with: !reason.hasHolder) }), !reason.hasHolder {
                logger?.warning(
                    "the lease \(self.lease) waits for the \(self.source.client == nil ? "store" : "cluster"): \(reason)"
                )
            }
            if case .missingRecord = reason { logger?.notice("waiting for the lease \(self.lease): \(reason)") }
            reportWait(reason)
        }
        let record = try await FailureRecord(
            of: self.lease,
            for: self.contender,
            client: self.source.client,
            onWait: onWait
        )
        if let time = record?.penalty.end.timeLeft, time > .zero {
            logger?.notice(
                "waiting for the lease \(self.lease) without a priority for \(time.components.seconds + 1) s, because the last tenure of this holder has failed"
            )
        }
        let candidacy = Candidacy(for: self.lease, as: self.contender, penalty: record?.penalty, check: check)
        let held = try await candidacy.hold { contender, deadline in
            [try await self.hold(slots: slots, as: contender, waiting: deadline?.timeLeft, onWait: onWait)]
        }
        record?.serviceStarted(timeToFail: timeToFail)
        return (held[0], record)
    }

    private func hold(
        slots: Int,
        as contender: Contender,
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void
    ) async throws -> HeldLease {
        guard let session = self.session else {
            return try await self.source.hold(self.lease, slots: slots, as: contender, waiting: waiting, onWait: onWait)
        }
        guard slots == 1 else {
            throw LeaseClientError(.notValid, "an election in a session has no slots: use a client")
        }
        return try await session.hold(
            self.lease,
            waiting: waiting,
            priority: contender.priority,
            value: contender.value,
            onWait: onWait
        )
    }

    /// Runs `lead` whenever this program is the leader.
    ///
    /// If the lease is lost, or an operator or a candidate with a higher priority requests it, `lead` is cancelled.
    /// After `lead` has returned, the program becomes a candidate again. If `lead` ends by itself or the task is
    /// cancelled, the program gives up the leadership and this method ends.
    ///
    /// This method keeps running during an outage of the cluster. It also keeps running if the controllers stop
    /// accepting the account's token, because `LeaseClient.update` can supply a new one.
    ///
    /// - Parameter lead: the leader's work.
    /// - Parameter onEvent: called on any thread, and must not block. Events of the kind `leader` come from a separate
    ///   task, so they can be late.
    /// - Throws: the error of `lead`, `CancellationError`, or `LeaseClientError` if the request is not valid, the first
    ///   log-in is rejected, the client is closed, or the session has ended.
    public func run(
        _ lead: @escaping @Sendable (HeldLease) async throws -> Void,
        onEvent: (@Sendable (Event) -> Void)? = nil
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            if let onEvent {
                group.addTask { try await self.source.follow(self.lease) { onEvent(.leader($0)) } }
            }
            while true {
                let (held, record) = try await self.beginTenure { _ in }
                onEvent?(.startedLeading(token: held.token))
                defer { onEvent?(.stoppedLeading(reason: held.status.endReason ?? "")) }
                // Catch an error of `lead` and return it as a `Result`. `held.run` then throws only if the election's
                // lease was lost, so the two cases can be told apart.
                let result = try? await held.run(obeysRequests: true) { held -> Result<Void, any Error> in
                    do { return .success(try await lead(held)) } catch { return .failure(error) }
                }
                let hasFailed = if case .failure = result { !Task.isCancelled } else { false }
                await record?.serviceEnded(hasFailed: hasFailed)
                if let result { return try result.get() }
            }
        }
    }
}
