import Consensus
package import DependencyEngine
package import HoldfastResources
import Leases
import Synchronization
import Utilities

extension Manifold {
    /// Sends lease operations to the leader, answers reads, and notifies clients when a lease becomes free or changes
    /// its holder.
    package static func leaseManager(clock: any UptimeClock = .system) -> Manifold {
        Manifold(.leaseManager, needs: .operations, .leaseTransport.deferred, .raft.deferred) {
            operations,
            transport,
            raft in
            LeaseManagerWorker(operations: operations, transport: transport, raft: raft, clock: clock)
        } provides: {
            $0
        }
    }
}

/// The lease manager. Clients can send operations to any controller, and this worker forwards them to the leader.
///
/// It has no lease state of its own. On the leader, it adds operations to the local queue (`OperationHub`). On a
/// follower, `LeaseTransport` sends them to the leader.
///
/// For a read, this worker asks the leader for a log index. It waits until this controller has applied the log entry at
/// this index, and then reads the local copy of the lease state (the local replica).
///
/// Raft and the lease transport may stop and start at any time.
final class LeaseManagerWorker: Worker, LeaseService {
    /// When the lease manager chooses a `notAfter`, it adds this time to the deadline of the call.
    ///
    /// A client that received no result can send the same operation again until `notAfter`, and gets the result of the
    /// first attempt. Because of this constant, it can do so even after the deadline.
    private static let retryWindow = Duration.seconds(5)
    /// The longest time-out of a call. Only clients that wait for a lease to become free can wait for longer.
    static let longestTimeout = Duration.seconds(60)
    /// How long a call waits for outcomes after its deadline. Outcomes that were sent at the deadline can still arrive
    /// in this time.
    static let grace = Duration.milliseconds(100)
    /// How often calls are checked for disconnected clients and missing outcomes.
    static let checkInterval = Duration.milliseconds(250)

    /// How long extensions of sessions are collected before they are sent to the leader together. Less if their time limit is
    /// short.
    static let sessionDelay = Duration.seconds(1)
    /// When this many calls extend sessions, they are sent without further delay.
    static let sessionBatch = 1_024
    /// While this many operations wait for a start in the background, further calls start immediately.
    /// The limit keeps the waiting ones from delaying timers for long.
    static let backgroundLimit = 8_192

    let operations: any OperationHub
    let timers: Timers
    let routing: Routing
    let calls = OpenCalls()
    let waiters: LeaseWaiters
    let watchers = LeaseWatchers()
    let reads = ReadIndexQueue()
    /// Extensions of sessions that were not sent yet; see `perform`.
    private let sessionCalls = Locked<[PendingCall]>([])
    private let sessionTimer: SoonestTimer
    /// Sends the calls that wait in `ExtensionWindow`.
    let windowTimer: SoonestTimer
    /// How many waits and watches clients have started so far.
    let eventRequests = Atomic<UInt64>(0)
    /// The value of `eventRequests` when `check` last found no wait and no watch, or `.max` if it found some.
    let quietRequests = Atomic<UInt64>(0)
    private let backgroundOperations = Atomic(0)
    private let isPingingLeader = Atomic(false)
    private let extensions = Locked(ExtensionBatcher<PendingCall>())

    init(
        operations: any OperationHub,
        transport: Deferred<any LeaseTransport>,
        raft: Deferred<any RaftService>,
        clock: any UptimeClock
    ) {
        self.operations = operations
        self.timers = Timers(clock: clock)
        self.sessionTimer = SoonestTimer(self.timers)
        self.windowTimer = SoonestTimer(self.timers)
        self.routing = Routing(raft: raft, transport: transport)
        self.waiters = LeaseWaiters(timers: self.timers)
    }

    var now: Uptime { self.timers.clock.now }

    var statistics: LeaseStatistics {
        var statistics = self.calls.statistics
        self.waiters.report(to: &statistics)
        self.watchers.report(to: &statistics)
        return statistics
    }

    // MARK: Running

    func run(_ context: WorkerContext) async throws {
        self.scheduleCheck()
        try await context.untilStopped {
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await self.timers.run() }
                group.addTask { await self.followRaft() }
                group.addTask { for await _ in self.routing.transport.changes() { self.routingChanged() } }
            }
        }
        for call in self.calls.close() { call.finish(.stopping) }
        // These calls end immediately, because the list of calls is closed.
        self.startSessionCalls()
        self.startExtensions()
        self.reads.close()
        self.waiters.endAll(because: .stopping)
        self.watchers.endAll(because: .stopping)
        self.timers.close()
    }

    /// Follows the status changes and the lease events of the Raft worker, and calls the methods that react to them.
    /// After a restart of the Raft worker, continues with the new one.
    private func followRaft() async {
        var following: Task<Void, Never>?
        for await raft in self.routing.raft.changes() {
            following?.cancel()
            await following?.value
            self.routingChanged()
            guard let raft else { continue }
            following = Task(name: "lease manager: raft") {
                await withTaskGroup(of: Void.self) { group in
                    group.addTask {
                        for await _ in raft.statusChanges() {
                            self.routingChanged()
                            self.wakeWaiters(of: self.waiters.keys, from: raft)
                        }
                    }
                    group.addTask { await self.followEvents(of: raft) }
                }
            }
        }
        following?.cancel()
        await following?.value
    }

    /// Called when Raft's status or the lease transport has changed. If operations were sent to a former leader, sends
    /// them again. Also sends operations that waited for a leader.
    ///
    /// A call ignores this notification while it chooses its next step. After that, it checks whether
    /// `routing.generation` has changed. So `routing.changed()`, which increases this number, must come before the
    /// notifications.
    private func routingChanged() {
        self.routing.changed()
        for call in self.calls.all { call.routingChanged() }
        self.retryIndexedReads()
    }

    private func scheduleCheck() {
        guard !self.calls.isClosed else { return }
        self.timers.schedule(at: self.now + Self.checkInterval) { [weak self] in
            self?.check()
            self?.scheduleCheck()
        }
    }

    private func check() {
        let now = self.now
        self.calls.tick(now: now)
        self.checkWaitingExtensions(now: now)
        for call in self.calls.all { call.checkOverdue(now: now) }
        self.reads.expire(now: now)
        self.retryIndexedReads()
        self.waiters.removeAbandoned()
        self.redirectClients()
        let requests = self.eventRequests.load(ordering: .sequentiallyConsistent)
        let isQuiet = self.waiters.count == 0 && self.watchers.count == 0
        self.quietRequests.store(isQuiet ? requests : .max, ordering: .sequentiallyConsistent)
        for key in self.waiters.takeUnconfirmedKeys() { self.askLeaderWhetherFree(key) }
    }

    /// If this controller cannot serve, ends the calls of its clients with `tryAgain`, so that they use another controller.
    private func redirectClients() {
        // A leader keeps serving until it has a successor, because the other controllers depend on it too.
        guard let status = self.routing.raft.current?.status, !status.health.canServe, status.role != .leader else {
            return
        }
        self.waiters.endAll(because: .tryAgain)
        self.watchers.endAll(because: .tryAgain)
        // Operations wait for an election until their time-out, because the whole cluster may lack a leader.
        guard status.health != .isolated else { return }
        for call in self.calls.all { call.finish(.tryAgain) }
    }

    // MARK: Operations

    func perform(_ call: LeaseCall) {
        guard !call.operations.isEmpty else { return call.completion([], []) }
        let pendingCall = self.makePendingCall(call)
        if call.isPart { return pendingCall.start() }
        guard call.operations.allSatisfy(\.extendsSession) else {
            if call.operations.count >= Submission.smallestBulk {
                return self.startBulk(pendingCall, operations: call.operations.count)
            }
            return self.mayWait(call) ? self.delay(pendingCall) : pendingCall.start()
        }
        // Thousands of clients extend one session each. Without this delay, almost every extension would cause a message to
        // the leader and a log entry.
        let count = self.sessionCalls.withLock { calls in
            calls.append(pendingCall)
            return calls.count
        }
        if count >= Self.sessionBatch || self.calls.isClosed { return self.startSessionCalls() }
        self.sessionTimer.arm(self.now + min(Self.sessionDelay, call.timeout / 8)) { [weak self] in
            self?.startSessionCalls()
        }
    }

    func performTogether(_ call: LeaseCall) -> Bool {
        if call.operations[0].kind == .claim {
            self.perform(call)
            return true
        }
        // During an overload, the retry of one extension would have to wait for the outcomes of the others.
        guard !self.isOverloaded, self.mayWait(call) else { return false }
        self.delay(self.makePendingCall(call), requests: call.operations.count)
        return true
    }

    private func makePendingCall(_ call: LeaseCall) -> PendingCall {
        let timeout = min(max(call.timeout, .zero), Self.longestTimeout)
        var pending = PendingOperations(
            call.operations,
            deadline: self.now + timeout,
            notAfterMargin: timeout + Self.retryWindow
        )
        pending.isCombined = call.progress != nil
        return PendingCall(
            pending,
            manager: self,
            cancellation: call.cancellation,
            progress: call.progress,
            completion: call.completion
        )
    }

    /// Whether the leader rejects some operations, or may soon do so.
    private var isOverloaded: Bool {
        self.calls.isBusy
            || !AdmissionControl.acceptsAll(self.load(by: self.routing.state().state.route))
    }

    /// Starts a bulk call. During an overload, this worker's task sends the operations, unless too many are waiting for that task.
    ///
    /// Sending needs the locks of the replica and the queue, which Raft holds for milliseconds during an overload. If the caller waited
    /// for them, it would delay the rejections on all connections of its event loop.
    private func startBulk(_ call: PendingCall, operations count: Int) {
        let usesTask = self.isOverloaded && self.backgroundOperations.load(ordering: .relaxed) < Self.backgroundLimit
        guard call.register() else { return }
        guard usesTask else { return self.sendOrDelay(call) }
        self.backgroundOperations.add(count, ordering: .relaxed)
        self.timers.schedule(at: self.now) {
            self.backgroundOperations.subtract(count, ordering: .relaxed)
            self.sendOrDelay(call)
        }
    }

    private func startSessionCalls() {
        PendingCall.start(self.sessionCalls.withLock { exchange(&$0, with: []) })
    }

    /// Whether a call is small and only extends leases, and neither its time-out nor one of these leases ends within a second.
    private func mayWait(_ call: LeaseCall) -> Bool {
        call.operations.count < Submission.smallestBulk && call.timeout >= .seconds(1)
            && call.operations.allSatisfy {
                $0.operationClass == .extend && (self.leaseExpiry($0, now: .zero) ?? .seconds(1)) >= .seconds(1)
            }
    }

    private func delay(_ call: PendingCall, requests: Int = 1) {
        // Read the clock under the lock. With an earlier time, the call could join a period whose timer has already fired.
        let (ready, timer) = self.extensions.withLock { $0.add(call, countingAs: requests, now: self.now) }
        if let timer { self.timers.schedule(at: timer) { [weak self] in self?.startExtensions() } }
        // After the worker has stopped, no timer fires any more.
        if self.calls.isClosed { self.startExtensions() }
        PendingCall.start(ready)
    }

    private func startExtensions() {
        let now = self.now
        PendingCall.start(self.extensions.withLock { $0.takeWaiting(now: now) })
    }

    /// Passes submissions to this controller's queue, or to the lease transport.
    func send(_ submissions: [Submission], by route: Route) {
        switch route {
        case .here:
            guard let raft = self.routing.raft.current else { return self.operations.submit(submissions) }
            self.operations.submit(submissions, expiriesFrom: raft, now: self.now)
        case .to(let leader):
            guard let transport = self.routing.transport.current else {
                return submissions.reply(.rejected(Rejection(.tryAgain)))
            }
            transport.submit(submissions, to: leader)
        }
    }

    /// Determines the outcomes of some operations on this controller, without sending them to the leader. Denies claims
    /// of leases that another client holds. During an overload, also rejects operations that the leader would reject;
    /// see `AdmissionControl`.
    ///
    /// Returns true if no operation has to be sent now.
    func decideLocally(
        _ pending: inout PendingOperations,
        by route: Route,
        raft: (any RaftService)?,
        now: Uptime
    ) -> Bool {
        if let raft, pending.entries.contains(where: { [round = pending.round] in $0.isNewClaim(in: round) }),
            self.denyHeldClaims(&pending, raft: raft)
        {
            return true
        }
        let load = self.load(by: route)
        guard !AdmissionControl.acceptsAll(load) else { return false }
        let (round, deadline) = (pending.round, pending.deadline)
        var isRoundOver = false
        var rejected: UInt64 = 0
        for index in pending.operations.indices where pending.entries[index].round == round {
            let operation = pending.operations[index]
            guard
                let rejection = AdmissionControl.rejection(
                    of: operation,
                    load: load,
                    now: now,
                    leaseExpiry: { self.leaseExpiry(operation, now: now) }
                )
            else { continue }
            rejected += 1
            isRoundOver = pending.receive(.rejected(rejection), for: index, round: round) {
                self.mayRetry($0, after: $1, by: route, deadline: deadline, now: now)
            }
        }
        guard rejected > 0 else { return false }
        self.calls.count { $0.rejectedLocally += rejected }
        self.pingLeader(by: route)
        return isRoundOver
    }

    /// On a follower, sends a read to the leader unless the previous one is unanswered. The response contains a new report, which
    /// shows whether an overload has ended. The leader's log entry for the read also tells this controller which entries are committed.
    func pingLeader(by route: Route) {
        guard route != .here, !self.isPingingLeader.exchange(true, ordering: .relaxed) else { return }
        let read = PendingOperations([], deadline: self.now + .seconds(1), notAfterMargin: .zero)
        let call = PendingCall(read, manager: self, cancellation: nil, isCounted: false) { _, _ in
            self.isPingingLeader.store(false, ordering: .relaxed)
        }
        // Start it later, because the caller may hold the lock of another call.
        self.timers.schedule(at: self.now) { call.start() }
    }

    /// Denies claims of leases that another client holds according to the local replica. Returns true if no operation
    /// is left to send.
    ///
    /// The replica may be behind the leader, so the lease may already be free. This does no harm, because the client
    /// can claim it again. But nothing is denied while the replica lacks a revoke that this controller has confirmed to a client.
    private func denyHeldClaims(_ pending: inout PendingOperations, raft: any RaftService) -> Bool {
        let round = pending.round
        let appliedIndex = raft.status.appliedIndex
        var held: [(index: Int, grant: Grant)] = []
        raft.read { state in
            for index in pending.entries.indices where pending.entries[index].isNewClaim(in: round) {
                guard case .claim(let key, let holder, _) = pending.operations[index].command,
                    let lease = state.lease(key), lease.remainingMilliseconds > 0, !lease.isRevoking,
                    lease.holder != holder,
                    state.storedResult(of: pending.operations[index].id, key: key) == nil
                else { continue }
                held.append((index, lease.grant))
            }
        }
        guard !held.isEmpty, appliedIndex >= self.calls.revokeIndex else { return false }
        self.calls.count { $0.heldLocally += UInt64(held.count) }
        return held.reduce(false) {
            pending.receive(.applied(.held(by: $1.grant), index: appliedIndex), for: $1.index, round: round) || $0
        }
    }

    /// Returns whether an operation that was rejected because of overload may be sent again after `delay`.
    ///
    /// A retry is useless after the call's deadline or after the lease has expired. It is also useless while the leader
    /// rejects all extensions of this lease.
    func mayRetry(_ operation: LeaseOperation?, after delay: Duration, by route: Route?, deadline: Uptime, now: Uptime)
        -> Bool
    {
        guard now + delay < deadline else { return false }
        guard let operation, case .extend(let key, _, _) = operation.command else { return true }
        return !AdmissionControl.shedsExtension(of: key, load: self.load(by: route))
            && now + delay < self.leaseExpiry(operation, now: now) ?? deadline
    }

    /// Which operations the leader accepts at present, according to its latest report. If there is no recent report,
    /// the result says that all operations are accepted.
    private func load(by route: Route?) -> OperationLoad {
        switch route {
        case .here: self.operations.load
        case .to: self.routing.transport.current?.load ?? OperationLoad()
        case nil: OperationLoad()
        }
    }

    /// Returns when the lease of an extension expires, according to the local replica. Returns `nil` if `operation` is
    /// not an extension, if the client does not hold the lease, or if Raft is not running.
    private func leaseExpiry(_ operation: LeaseOperation, now: Uptime) -> Uptime? {
        guard
            let remaining = self.routing.raft.current?.read({ $0.remainingMilliseconds(ofLeaseExtendedBy: operation) })
        else { return nil }
        return now + .milliseconds(Int64(clamping: remaining))
    }
}

extension PendingOperations.Entry {
    /// Whether this is a claim of the current `round` that is certainly not in the Raft log yet. Only such a claim may
    /// be denied on this controller, because any other claim may still be applied.
    ///
    /// If the client has chosen the `notAfter` itself, the log may contain the claim, because the client may have sent
    /// it to another controller before.
    fileprivate func isNewClaim(in round: UInt32) -> Bool {
        self.round == round && self.isClaim && !self.mayBeInLog && !self.hasClientNotAfter
    }
}
