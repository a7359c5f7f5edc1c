import HoldfastConsensus
import HoldfastController
import HoldfastUtilities
import Logging
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

@testable import HoldfastLeases
@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct RaftShellTests {
    @Test("a halt is reported even if the pending save of the term and the vote fails")
    func haltBehindFailedSave() async throws {
        let bench = try await ShellBench()
        await bench.store.waitForSave()
        let drained = try await bench.onLoop { shell in
            // Report a failed write, which halts the Raft node. The shell reports the halt only after the pending save
            // of the term and vote has ended. `store.fail()` below ends that save.
            shell.handle(.writeFailed("the first failure"))
            return shell.drain()
        }
        bench.store.fail()
        var halts = bench.halts.makeAsyncIterator()
        #expect(await halts.next()?.reason.contains("the first failure") == true)
        try await drained.get()
        try await bench.close()
    }

    @Test("a second call of close also waits for the write in progress")
    func closedTwice() async throws {
        let bench = try await ShellBench()
        await bench.store.waitForSave()
        let endedEarly = try await bench.onLoop { shell in
            var hasEnded = false
            for _ in 1...2 { shell.close().assumeIsolated().whenComplete { _ in hasEnded = true } }
            return hasEnded
        }
        #expect(!endedEarly)
        bench.store.release()
        try await bench.close()
    }

    @Test("a caller whose deadline has passed is notified although its entry was never applied")
    func expiredWaiters() async throws {
        let bench = try await ShellBench()
        let (results, continuation) = AsyncStream.makeStream(of: Bool.self)
        for index in 991...1_000 as ClosedRange<UInt64> {
            bench.access.whenApplied(index, deadline: .sinceBoot()) { continuation.yield($0) }
        }
        var count = 0
        for await isApplied in results {
            #expect(!isApplied)
            count += 1
            if count == 10 { break }
        }
        #expect(try await bench.onLoop { $0.waiters.count } == 0)
        bench.store.release()
        try await bench.close()
    }

    @Test("the leader proposes a second entry while the first is being written, and all callers get an outcome")
    func secondEntry() async throws {
        let bench = try await ShellBench()
        bench.store.release()
        for await status in bench.access.statusChanges() where status.isServing { break }
        let (outcomes, outcome) = AsyncStream.makeStream(of: OperationOutcome.self)
        // The shell handles completed writes on the event loop, so it cannot handle any while this closure runs.
        try await bench.onLoop { shell in
            for _ in 1...2 {
                shell.parts.operations.submit([
                    Submission(operation: nil, deadline: .sinceBoot() + .seconds(60)) { outcome.yield($0) }
                ])
                while shell.parts.operations.count > 0 { shell.proposeNextBatch() }
            }
        }
        let received = await outcomes.prefix(2).reduce(into: [OperationOutcome]()) { $0.append($1) }
        let indexes = received.compactMap { if case .applied(_, let index) = $0 { index } else { nil } }
        #expect(indexes.map { $0 - indexes[0] } == [0, 1])
        try await bench.close()
    }

    @Test(
        "a follower begins to write new entries before it applies earlier ones, but not before it has saved a new term"
    )
    func writesBeforeApplying() throws {
        let servers = (1...2).map { Server(id: ServerID($0), address: "127.0.0.1:2000\($0)") }
        let replica = LeaseReplica()
        var node = try Node(
            server: servers[0],
            start: .bootstrap(ClusterConfiguration(servers: servers)),
            machine: LeaseMachine(replica: replica),
            options: NodeOptions(core: RaftCoreOptions(seed: 1)),
            now: 0
        )
        _ = node.start(now: 0)
        var appliedAtEarlyWrite: [UInt64] = []
        var otherWrites = 0
        for index in 2...4 as ClosedRange<LogIndex> {
            // Each entry sets the global time to its own index.
            let payload = LeaseBatch(clock: GlobalTime(milliseconds: index), operations: []).encoded()
            let append = AppendEntries(
                term: 2,
                previousIndex: index - 1,
                previousTerm: index == 2 ? 1 : 2,
                leaderCommit: index - 1,
                entries: [Entry(term: 2, kind: .command, payload: payload)]
            )
            let actions = node.handle(.received(.appendEntries(append), from: servers[1].id), now: 0) { _, _ in
                appliedAtEarlyWrite.append(replica.globalTime.milliseconds)
                return true
            }
            otherWrites += actions.count { if case .write = $0 { true } else { false } }
        }
        #expect(otherWrites == 1)
        #expect(appliedAtEarlyWrite == [0, 2])
        #expect(replica.globalTime.milliseconds == 3)
    }
}

/// Runs a `RaftShell` for a cluster with one controller. The shell connects a Raft node to its disk and its clients.
///
/// At the start, the node saves its term and vote. This save blocks until the test calls `store.release()` or
/// `store.fail()`.
private struct ShellBench: Sendable {
    let store = HangingStore()
    let threads = RaftThreads(eventLoop: MultiThreadedEventLoopGroup.singleton.next())
    let access: RaftAccess
    let halts: AsyncStream<NodeHalt>
    private let mailbox: RaftMailbox

    var loop: any EventLoop { self.threads.eventLoop }

    init() async throws {
        let loop = self.threads.eventLoop
        let mailbox = RaftMailbox(eventLoop: loop)
        let start = RaftStatus(
            id: 1,
            role: .unknown,
            term: 0,
            commitIndex: 0,
            appliedIndex: 0,
            leader: nil,
            isServing: false
        )
        let status = StatusFeed(start)
        let meter = RaftMeter(start)
        let events = EventBroadcaster()
        let replica = LeaseReplica()
        let (halts, halted) = AsyncStream.makeStream(of: NodeHalt.self, bufferingPolicy: .bufferingOldest(1))
        self.mailbox = mailbox
        self.access = RaftAccess(mailbox: mailbox, replica: replica, meter: meter, status: status, events: events)
        self.halts = halts
        let (store, threads) = (self.store, self.threads)
        try await loop.submit {
            let server = Server(id: ServerID(1), address: "127.0.0.1:20001")
            let now = Milliseconds(clamping: Uptime.sinceBoot().wholeMilliseconds)
            let node = try Node(
                server: server,
                start: .bootstrap(ClusterConfiguration(servers: [server])),
                machine: LeaseMachine(replica: replica),
                options: NodeOptions(core: RaftCoreOptions(seed: 1)),
                now: now
            )
            let shell = RaftShell(
                node: node,
                parts: RaftShell.Parts(
                    eventLoop: loop,
                    disk: DiskQueue(store: store, pool: threads.disk, eventLoop: loop),
                    send: { _, _ in },
                    snapshots: threads.snapshots,
                    operations: TestOperations(),
                    limits: RaftShell.Limits(operations: 16, bytes: 1 << 20),
                    meter: meter,
                    consumer: mailbox,
                    status: status,
                    events: events,
                    logger: Logger(label: "shell") { _ in SwiftLogNoOpLogHandler() },
                    halted: { halted.yield($0) }
                )
            )
            mailbox.open(NIOLoopBound(shell, eventLoop: loop))
            shell.start()
        }.get()
    }

    func onLoop<Value: Sendable>(_ body: @escaping @Sendable (RaftShell) -> Value) async throws -> Value {
        let promise = self.loop.makePromise(of: Value.self)
        if !self.mailbox.post({ promise.succeed(body($0)) }) { promise.fail(Stopped()) }
        return try await promise.futureResult.get()
    }

    func close() async throws {
        try await self.onLoop { $0.close() }.get()
        self.mailbox.close()
        await self.threads.shutDown()
    }
}

/// A store in which `saveTermAndVote` blocks until the test calls `release` or `fail`.
private final class HangingStore: LogStore {
    private enum Phase: Int { case idle, saving, released, failed }

    struct Failure: Error {}

    private let phase = ConditionLock(value: Phase.idle.rawValue)
    private let (saves, saving) = AsyncStream.makeStream(of: Void.self)

    /// Waits until `saveTermAndVote` has been called.
    func waitForSave() async { for await _ in self.saves { return } }

    func release() { self.end(.released) }

    func fail() { self.end(.failed) }

    private func end(_ phase: Phase) {
        self.phase.lock()
        self.phase.unlock(withValue: phase.rawValue)
    }

    func load() throws -> DurableState { throw Failure() }

    func loadEntries(_ indexes: Range<LogIndex>) throws -> [Entry] { throw Failure() }

    func loadSnapshot() throws -> Snapshot? { throw Failure() }

    func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws {
        self.saving.yield()
        // Wait until the test calls `release` or `fail`. Check for the two alternately, because `ConditionLock` can
        // wait for only one value at a time.
        while true {
            if self.phase.lock(whenValue: Phase.released.rawValue, timeoutSeconds: 0.005) {
                self.phase.unlock()
                return
            }
            if self.phase.lock(whenValue: Phase.failed.rawValue, timeoutSeconds: 0.005) {
                self.phase.unlock()
                throw Failure()
            }
        }
    }

    func write(_ writes: [LogWrite]) throws {}

    func close() throws {}
}
