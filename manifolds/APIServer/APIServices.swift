import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import NIOCore

/// The parts of the controller that the API methods use. A `Deferred` property refers to another worker, which may stop
/// and restart while client connections stay open.
final class APIServices: Sendable {
    let currentIdentity: CurrentIdentity
    let leases: Deferred<any LeaseService>
    let raft: Deferred<any RaftService>
    /// The operation queue of this controller, for the `RaftLease` facade. All other facades pass their operations to
    /// `leases`.
    let operations: Deferred<any OperationHub>
    let metrics: Deferred<any MetricsPage>
    let engine: any EngineAccess
    /// Whether operators may make workers fail on purpose.
    let faultInjection: Bool
    /// The controller's version, which clients receive when they log in or request the status.
    let version: String
    let accounts: AccountDirectory
    let audit: AuditLog
    /// Whether clients can read the metrics without a log-in.
    let hasPublicMetrics: Bool
    let clusterReports: Deferred<any ClusterReports>?
    private let monitor: Deferred<Watched<Health>>?
    let gate = ServiceGate()
    let meter = APIMeter(.all)

    init(
        currentIdentity: CurrentIdentity,
        leases: Deferred<any LeaseService>,
        raft: Deferred<any RaftService>,
        operations: Deferred<any OperationHub>,
        metrics: Deferred<any MetricsPage>,
        engine: any EngineAccess,
        faultInjection: Bool,
        version: String,
        accounts: AccountDirectory,
        audit: AuditLog,
        hasPublicMetrics: Bool = false,
        clusterReports: Deferred<any ClusterReports>? = nil,
        monitor: Deferred<Watched<Health>>? = nil
    ) {
        self.currentIdentity = currentIdentity
        self.leases = leases
        self.raft = raft
        self.operations = operations
        self.metrics = metrics
        self.engine = engine
        self.faultInjection = faultInjection
        self.version = version
        self.accounts = accounts
        self.audit = audit
        self.hasPublicMetrics = hasPublicMetrics
        self.clusterReports = clusterReports
        self.monitor = monitor
    }

    var health: ControllerHealth { ControllerHealth(raft: self.raft.current, monitor: self.monitor?.current) }

    /// This controller's newest identity.
    var identity: ControllerIdentity { self.currentIdentity.value }

    /// Whether this controller can serve and has caught up with the leader, according to its local status.
    var isCaughtUp: Bool {
        guard let status = self.raft.current?.status else { return false }
        return status.isCurrent && self.health.canServe
    }

    /// This controller's estimate of global time. `nil` while Raft is not running, has applied nothing, or knows that
    /// its estimate is behind. A client's operations would otherwise get time limits that have already passed.
    var globalTime: GlobalTime? {
        self.raft.current.flatMap { $0.isClockBehind ? nil : $0.globalTime }.flatMap { $0 == .zero ? nil : $0 }
    }

    /// The address of the leader. `nil` if this controller is the leader, or if the leader is unknown.
    var otherLeader: String? {
        self.raft.current.map(\.status).flatMap { $0.role == .leader ? nil : $0.leader?.address }
    }

    /// The position after the last change that this controller has applied. `nil` while Raft is not running.
    ///
    /// Get the cursor before reading leases. A watch that begins at this position then misses no change after the read.
    var cursor: WatchCursor? { self.raft.current?.status.cursor }
}

// MARK: Using the lease manager

extension APIServices {
    /// Returns the lease manager, and waits for it if it is restarting. Does not wait if an outage has already lasted
    /// so long that clients should use another controller (`health.endsOperations`).
    private func leaseManager(within timeout: Duration) async throws -> any LeaseService {
        if let leases = self.leases.current { return leases }
        return try await self.leases.value(within: self.health.endsOperations ? .zero : timeout)
    }

    /// Passes the operations of a call to the lease manager. If the lease manager is not running, waits for it to
    /// start. If the call times out first, rejects the operations.
    func perform(_ call: LeaseCall) {
        if let leases = self.leases.current { return leases.perform(call) }
        Task(executorPreference: Engine.threads) {
            let start = ContinuousClock.now
            var call = call
            if let leases = try? await self.leaseManager(within: call.timeout) {
                call.timeout = max(call.timeout - (.now - start), .zero)
                leases.perform(call)
            } else {
                call.completion(call.operations, call.operations.map { _ in .rejected(Rejection(.tryAgain)) })
            }
        }
    }

    /// Calls `completion` when a lease is free, or when `condition` is met. If the lease manager is not
    /// running, waits until it has started. The wait ends with `try again` if this controller cannot serve.
    ///
    /// - Parameter deadline: when to stop waiting. `completion` then receives `timedOut`, or an error if the lease
    ///   manager was not available. If `deadline` is `nil`, there is no time limit.
    func whenFree(
        _ key: LeaseKey,
        or condition: WaitCondition = .free,
        deadline: ContinuousClock.Instant?,
        cancellation: CancellationToken,
        backoff: ExponentialBackoff = ExponentialBackoff(first: .milliseconds(100), longest: .seconds(1)),
        _ completion: @escaping @Sendable (Result<WaitOutcome, RPCFailure>) -> Void
    ) {
        let retry = { @Sendable (rejection: Rejection) -> Void in
            if cancellation.isCancelled { return completion(.failure(.cancelled)) }
            if self.health.endsWaits { return completion(.failure(.tryAgain(rejection))) }
            Task(executorPreference: Engine.threads) {
                var backoff = backoff
                let pause = max(backoff.next(), .milliseconds(rejection.retryAfterMilliseconds ?? 0))
                let next = ContinuousClock.now + pause
                try? await EngineClock.real.sleep(for: min(next, deadline ?? next) - .now)
                if let deadline, deadline <= .now { return completion(.failure(.tryAgain(rejection))) }
                self.whenFree(
                    key,
                    or: condition,
                    deadline: deadline,
                    cancellation: cancellation,
                    backoff: backoff,
                    completion
                )
            }
        }
        guard let leases = self.leases.current else { return retry(Rejection(.tryAgain)) }
        let timeout = deadline.map { $0 - .now }
        leases.whenFree(key, or: condition, timeout: timeout, cancellation: cancellation) { result in
            switch result {
            case .success(let outcome): completion(.success(outcome))
            case .failure(let error) where [.stopping, .tryAgain].contains(error.rejection.reason):
                retry(error.rejection)
            case .failure(let error):
                completion(.failure(cancellation.isCancelled ? .cancelled : .tryAgain(error.rejection)))
            }
        }
    }

    /// Returns a copy of the replicated state that includes all changes that were complete before this call.
    func currentState() async throws(RPCFailure) -> FrozenState {
        // Check an empty list of leases. Like every check, this waits until the local replica is up to date.
        _ = try await self.read(timeout: .seconds(5)) { try await $0.check([], timeout: $1) }
        guard let raft = self.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
        return raft.read { $0.frozen }
    }

    /// Waits until the replica and `accounts` contain all changes that were complete before this call.
    ///
    /// - Parameter completion: called on the event loop. It receives `try again` if the replica is not up to date in
    ///   time.
    func updateReplica(
        within timeout: Duration = .seconds(3),
        on eventLoop: any EventLoop,
        _ completion: @escaping @Sendable (RPCFailure?) -> Void
    ) {
        Task(executorPreference: ReadExecutor.short) {
            do throws(RPCFailure) {
                _ = try await self.read(timeout: timeout) { try await $0.check([], timeout: $1) }
                self.updateAccounts()
                eventLoop.execute { completion(nil) }
            } catch { eventLoop.execute { completion(error) } }
        }
    }

    /// Copies the accounts from this controller's replicated state to the `AccountDirectory`, which checks log-ins.
    func updateAccounts() {
        if let table = self.raft.current?.read({ $0.accounts }) { self.accounts.update(table) }
    }

    /// Passes the lease manager to `body`, which reads leases. If the lease manager is not running, waits for it.
    ///
    /// - Parameters:
    ///   - timeout: the time limit for waiting and reading together.
    ///   - body: receives the lease manager and the remaining time.
    func read<Answer: Sendable>(
        timeout: Duration,
        _ body: (any LeaseService, Duration) async throws -> Answer
    ) async throws(RPCFailure) -> Answer {
        let start = ContinuousClock.now
        do {
            let leases = try await self.leaseManager(within: timeout)
            return try await body(leases, max(timeout - (.now - start), .zero))
        } catch {
            if Task.isCancelled { throw .cancelled }
            throw .tryAgain((error as? LeaseServiceError)?.rejection ?? Rejection(.tryAgain))
        }
    }
}
