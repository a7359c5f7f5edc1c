import DependencyEngine
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite(.serialized, .timeLimit(.minutes(2))) struct RaftWorkerTests {
    @Test("a single controller leads its cluster, and clock ticks advance global time, but not faster than real time")
    func alone() async throws {
        let start = Uptime.sinceBoot()
        let cluster = try await TestCluster.start(1)
        let controller = try await cluster.leader()
        let first = controller.raft.globalTime
        var now = first
        while now <= first {
            let index = controller.raft.status.appliedIndex
            controller.raft.tickClock()
            try await controller.raft.applied(index + 1, deadline: .sinceBoot() + .seconds(20))
            now = controller.raft.globalTime
        }
        // Global time began at 0 when the cluster was started, which was after `start`. So it must not exceed the time
        // since `start`.
        #expect(now.milliseconds <= UInt64((Uptime.sinceBoot() - start).wholeMilliseconds))
        try await cluster.close()
    }

    @Test("global time does not advance without a leader")
    func standstill() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = cluster.controllers[0]
        _ = try await cluster.claim("x")
        let (start, before) = (Uptime.sinceBoot(), controller.raft.globalTime)
        try await controller.stop()
        let (stopped, outage) = (Uptime.sinceBoot(), Duration.milliseconds(100))
        try await eventually { Uptime.sinceBoot() >= stopped + outage }
        try await controller.start()
        _ = try await cluster.leader()
        let passed = before.milliseconds(until: controller.raft.globalTime)
        // Allow 1 ms for rounding.
        #expect(.milliseconds(passed) <= Uptime.sinceBoot() - start - outage + .milliseconds(1))
        try await cluster.close()
    }

    @Test("waiting for an entry that is not applied fails at the deadline")
    func deadline() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = try await cluster.leader()
        await #expect(throws: NotApplied.self) {
            try await controller.raft.applied(1_000_000, deadline: .sinceBoot() + .milliseconds(20))
        }
        try await cluster.close()
    }

    @Test("the statistics count entries and operations, and contain durations and the silence of each peer")
    func statistics() async throws {
        let cluster = try await TestCluster.start(3)
        let leader = try await cluster.leader()
        let before = leader.raft.statistics
        for number in 0..<5 { _ = try await cluster.claim("l-\(number)") }
        _ = await leader.operations.perform(nil)
        let after = leader.raft.statistics
        #expect(after.proposedOperations - before.proposedOperations == 5)
        #expect(after.proposedReads == before.proposedReads, "a read alone needs no entry")
        #expect(after.proposedEntries - before.proposedEntries == 5 + after.ticks - before.ticks)
        #expect(after.grants.total == 5)
        #expect(after.heldLeases[.lease] == 5)
        #expect(after.storedResults == 5)
        #expect(after.extensionSlack.counts.allSatisfy { $0 == 0 } && after.pins == 0)
        #expect(after.workaroundCounts.count == 13 && after.workaroundCounts["sole_voter_term"] == 0)
        #expect(after.commitTimes.count == after.proposedEntries)
        #expect(after.batchSizes.count == after.proposedEntries)
        #expect(after.appendTimes.count > 0 && after.voteTimes.count > 0)
        #expect(after.proposedBytes > before.proposedBytes)
        #expect(after.leaderChanges >= 1)
        #expect(Set(after.peerSilence.keys) == Set([1, 2, 3].filter { $0 != leader.id }))
        #expect(after.status.isServing)
        try await cluster.close()
    }

    @Test("a callback is called once: when its entry is applied, at its deadline, or when the worker stops")
    func callbacks() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = try await cluster.leader()
        let raft = controller.raft
        func outcome(of index: UInt64, within time: Duration) async -> Bool {
            await withCheckedContinuation { continuation in
                raft.whenApplied(index, deadline: .sinceBoot() + time) { continuation.resume(returning: $0) }
            }
        }
        let index = raft.status.appliedIndex
        #expect(await outcome(of: index, within: .zero))
        #expect(await !outcome(of: 1_000_000, within: .milliseconds(20)))
        raft.tickClock()
        #expect(await outcome(of: index + 1, within: .seconds(20)))
        let (ends, end) = AsyncStream.makeStream(of: Bool.self)
        raft.whenApplied(1_000_000, deadline: .sinceBoot() + .seconds(60)) { end.yield($0) }
        try await controller.stop()
        var answers = ends.makeAsyncIterator()
        #expect(await answers.next() == false)
        #expect(await !outcome(of: 1_000_000, within: .seconds(60)))
        try await cluster.close()
    }

    @Test("when the worker stops, pending waits fail and later calls return immediately")
    func stopping() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = try await cluster.leader()
        let raft = controller.raft
        let waiting = Task { try await raft.applied(1_000_000, deadline: .sinceBoot() + .seconds(60)) }
        try await controller.stop()
        await #expect(throws: NotApplied.self) { try await waiting.value }
        // Reads still return the last applied state.
        #expect(raft.read { $0.globalTime } <= raft.globalTime)
        raft.tickClock()
        for await _ in raft.events(handleDirectly: { _ in false }) {}
        for await _ in raft.statusChanges() {}
        try await cluster.close()
    }

    @Test("a worker that is stopped before it runs closes its log")
    func stoppedBeforeRun() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = cluster.controllers[0]
        try await controller.stop()
        let (signal, stop) = StopSignal.standalone()
        stop()
        try await controller.open().run(.standalone(stop: signal))
        try await controller.start()
        _ = try await cluster.leader()
        try await cluster.close()
    }

    @Test("a log that is in use, missing or from another cluster causes an error with the matching code")
    func refusedLog() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = cluster.controllers[0]
        var error = await #expect(throws: LogStoreError.self) { _ = try await controller.open() }
        #expect(error?.code == .inUse)
        let otherCluster = try ClusterBootstrap(controllers: [ClusterController(id: 1, address: "127.0.0.1:1")])
        let other = try otherCluster.identities()[0]
        try await controller.stop()
        error = await #expect(throws: LogStoreError.self) {
            _ = try await RaftWorker.open(
                directory: controller.directory,
                identity: other,
                operations: controller.operations,
                peerLinks: controller.links,
                options: RaftOptions()
            )
        }
        #expect(error?.code == .otherCluster)
        error = await #expect(throws: LogStoreError.self) {
            _ = try await RaftWorker.open(
                directory: DataDirectory(path: controller.directory.path + "/none"),
                identity: other,
                operations: controller.operations,
                peerLinks: controller.links,
                options: RaftOptions()
            )
        }
        #expect(error?.code == .missingDirectory)
        try await cluster.close()
    }

    @Test("a failed write ends the worker with an error, and an operation in flight has an unknown outcome")
    func failedWrite() async throws {
        let cluster = try await TestCluster.start(1)
        let controller = cluster.controllers[0]
        try await controller.stop()
        let store = FailingStore(
            try SQLiteLogStore.open(
                path: controller.directory.raftLog,
                clusterID: controller.identity.clusterID,
                serverID: ServerID(1)
            )
        )
        let worker = RaftWorker(
            identity: controller.identity,
            operations: controller.operations,
            peerLinks: controller.links,
            options: RaftOptions(),
            threads: RaftThreads(eventLoop: controller.links.eventLoop),
            store: store,
            durable: try store.load()
        )
        let running = await TestController.run(worker)
        for await status in running.raft.statusChanges() where status.isServing { break }
        store.fail()
        let outcome = await controller.operations.perform(nil)
        guard case .unknown = outcome else {
            Issue.record("\(outcome)")
            return
        }
        let error = await #expect(throws: RaftError.self) { try await running.task.value }
        #expect(error?.description.contains("disk on fire") == true)
        try await cluster.close()
    }
}

/// A store whose writes fail after the test has called `fail`.
final class FailingStore: LogStore {
    struct DiskOnFire: Error, CustomStringConvertible {
        var description: String { "disk on fire" }
    }

    private let store: SQLiteLogStore
    private let fails = Locked(false)

    init(_ store: SQLiteLogStore) { self.store = store }

    func fail() { self.fails.withLock { $0 = true } }

    func load() throws -> DurableState { try self.store.load() }

    func loadEntries(_ indexes: Range<LogIndex>) throws -> [Entry] { try self.store.loadEntries(indexes) }

    func loadSnapshot() throws -> Snapshot? { try self.store.loadSnapshot() }

    func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws {
        if self.fails.withLock({ $0 }) { throw DiskOnFire() }
        try self.store.saveTermAndVote(term, votedFor)
    }

    func write(_ writes: [LogWrite]) throws {
        if self.fails.withLock({ $0 }) { throw DiskOnFire() }
        try self.store.write(writes)
    }

    func close() throws { try self.store.close() }
}
