package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Synchronization

extension Manifold {
    /// Sends lease operations to the leader, answers reads, and notifies clients when a lease becomes free or changes
    /// its holder.
    package static func leaseManager() -> Manifold {
        Manifold(.leaseManager, needs: .operations, .leaseTransport.deferred, .raft.deferred, .health.deferred) {
            operations,
            transport,
            raft,
            monitor in
            LeaseManagerWorker(
                operations: operations,
                transport: transport,
                raft: raft,
                monitor: monitor,
                clock: .engine
            )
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
/// this index, and then reads the local replica.
///
/// Raft and the lease transport may stop and start at any time.
final class LeaseManagerWorker: Worker, LeaseService {
    /// How often reads and waits are checked for time-outs and disconnected clients.
    static let checkInterval = Duration.milliseconds(250)

    let timers: Timers
    let raft: Deferred<any RaftService>
    private let transport: Deferred<any LeaseTransport>
    private let monitor: Deferred<Watched<Health>>?
    let outbox: OutboxRunner
    let waiters: LeaseWaiters
    let watchers = LeaseWatchers()
    let reads = ReadIndexQueue()
    /// How many waits and watches clients have started so far.
    let eventRequests = Atomic<UInt64>(0)
    /// How many of them had ended at the latest `check`. The others may still be open.
    let endedRequests = Atomic<UInt64>(0)
    private let isStopped = Atomic(false)

    init(
        operations: any OperationHub,
        transport: Deferred<any LeaseTransport>,
        raft: Deferred<any RaftService>,
        monitor: Deferred<Watched<Health>>? = nil,
        clock: any UptimeClock
    ) {
        self.raft = raft
        self.monitor = monitor
        self.transport = transport
        self.timers = Timers(clock: clock)
        self.outbox = OutboxRunner(operations: operations, transport: transport, raft: raft, timers: self.timers)
        self.waiters = LeaseWaiters(timers: self.timers)
    }

    var now: Uptime { self.timers.clock.now }

    var statistics: LeaseStatistics {
        var statistics = self.outbox.statistics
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
                group.addTask { for await _ in self.transport.changes() { self.routingChanged() } }
            }
        }
        self.isStopped.store(true, ordering: .relaxed)
        self.outbox.endAll(because: .stopping)
        self.reads.close()
        self.waiters.endAll(because: .stopping)
        self.watchers.endAll(because: .stopping)
        self.timers.close()
    }

    /// Follows the status changes and the lease events of the Raft worker, and calls the methods that react to them.
    /// After a restart of the Raft worker, continues with the new one.
    private func followRaft() async {
        var following: Task<Void, Never>?
        for await raft in self.raft.changes() {
            following?.cancel()
            await following?.value
            self.routingChanged()
            guard let raft else { continue }
            following = Task(name: "lease manager: raft", executorPreference: Engine.threads) {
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

    /// Called when Raft's status or the lease transport has changed.
    private func routingChanged() {
        self.outbox.send()
        self.retryIndexedReads()
    }

    private func scheduleCheck() {
        guard !self.isStopped.load(ordering: .relaxed) else { return }
        self.timers.schedule(at: self.timers.clock.nextPoll(every: Self.checkInterval)) { [weak self] in
            self?.check()
            self?.scheduleCheck()
        }
    }

    private func check() {
        let now = self.now
        self.reads.expire(now: now)
        self.retryIndexedReads()
        self.waiters.removeAbandoned()
        self.redirectClients()
        if let status = self.raft.current?.status { self.waiters.update(lastMemberID: status.lastMemberID) }
        let requests = self.eventRequests.load(ordering: .sequentiallyConsistent)
        let open: UInt64 = UInt64(self.waiters.count + self.watchers.count)
        self.endedRequests.store(requests - min(requests, open), ordering: .sequentiallyConsistent)
        for key in self.waiters.takeUnconfirmedKeys() { self.askLeaderWhetherFree(key) }
    }

    /// If this controller cannot serve, ends the calls of its clients with `tryAgain`, so that they use another
    /// controller.
    private func redirectClients() {
        let health = ControllerHealth(raft: self.raft.current, monitor: self.monitor?.current)
        if health.endsWaits {
            self.waiters.endAll(because: .tryAgain)
            self.watchers.endAll(because: .tryAgain)
        }
        if health.endsOperations { self.outbox.endAll(because: .tryAgain) }
    }

    func perform(_ call: LeaseCall) {
        if call.operations.isEmpty { call.completion([], []) } else { self.outbox.add(call) }
    }
}

/// Runs `body`, which notifies `count` clients. Many get their own task, so that they do not delay Raft.
func notify(_ count: Int, _ body: @escaping @Sendable () -> Void) {
    if count > 256 { Task(executorPreference: Engine.threads) { body() } } else { body() }
}
