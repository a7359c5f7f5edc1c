import DependencyEngine
import FoundationEssentials
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastPeerTesting
import HoldfastUtilities
import Logging
import NIOCore
import NIOPosix

@testable import HoldfastManifolds

/// An entry was not applied in time, or the controller has stopped.
struct NotApplied: Error {}

/// The Raft worker has stopped.
struct Stopped: Error {}

/// A controller whose Raft worker the test can stop and start again. Its files, API server and connections are kept.
final class TestController: Sendable {
    /// A running Raft worker.
    struct Running: Sendable {
        let raft: any RaftService
        /// Asks the worker to drain, and waits until the worker reports that it has finished draining.
        let drain: @Sendable () async -> Void
        let stop: @Sendable () -> Void
        let task: Task<Void, any Error>
    }

    let identity: ControllerIdentity
    let directory: DataDirectory
    let operations = TestOperations()
    let server: TestAPIServer
    let links: PeerLinks
    private let options: RaftOptions
    private let running = Locked<Running?>(nil)

    var id: UInt64 { self.identity.id }
    var raft: any RaftService { self.running.withLock { $0?.raft } ?? StoppedRaftService() }

    /// - Parameter position: the index of the controller in `controllers`.
    init(_ controllers: TestControllers, _ position: Int, options: RaftOptions) throws {
        let path = FileManager.default.temporaryDirectory.path + "/holdfast-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
        var identity = controllers.identities[position]
        identity.starts = try StartHistory(path: path + "/starts.json")
        self.identity = identity
        self.server = controllers.servers[position]
        self.links = controllers.links(position, starts: identity.starts)
        self.directory = DataDirectory(path: path)
        self.options = options
        try RaftLogFile.create(
            in: self.directory,
            cluster: self.identity.cluster,
            snapshot: LeaseState().encodedSnapshot()
        )
    }

    deinit { try? FileManager.default.removeItem(atPath: self.directory.path) }

    func open() async throws -> RaftWorker {
        try await RaftWorker.open(
            directory: self.directory,
            identity: self.identity,
            operations: self.operations,
            peerLinks: self.links,
            options: self.options
        )
    }

    @discardableResult
    func start() async throws -> Running {
        let running = await Self.run(try await self.open())
        self.running.withLock { $0 = running }
        return running
    }

    /// Starts `worker`, and returns when it is ready or has failed.
    static func run(_ worker: RaftWorker) async -> Running {
        let (signal, stop) = StopSignal.standalone()
        let drain = signal.drain
        let (readiness, ready) = AsyncStream.makeStream(of: Void.self)
        let (drainage, drained) = AsyncStream.makeStream(of: Void.self)
        let context = WorkerContext.standalone(
            manifold: "raft",
            logger: Logger(label: "raft") { _ in SwiftLogNoOpLogHandler() },
            stop: signal,
            ready: { ready.finish() },
            finishedDraining: { drained.finish() }
        )
        let task = Task {
            defer { ready.finish() }
            try await worker.run(context)
        }
        for await _ in readiness {}
        let drainAndWait: @Sendable () async -> Void = {
            drain()
            for await _ in drainage {}
        }
        return Running(raft: worker.service, drain: drainAndWait, stop: stop, task: task)
    }

    func stop() async throws {
        let running = self.running.withLock { running in
            defer { running = nil }
            return running
        }
        running?.stop()
        try await running?.task.value
    }

    func drain() async throws {
        await self.running.withLock { $0 }?.drain()
    }

    func close() async throws {
        try await self.stop()
        await self.links.close()
        await self.server.close()
    }

    /// Waits for the first status for which `isWanted` returns `true`.
    @discardableResult
    func wait(until isWanted: @escaping @Sendable (RaftStatus) -> Bool) async throws -> RaftStatus {
        for await status in self.raft.statusChanges() where isWanted(status) { return status }
        throw Stopped()
    }
}

/// The Raft service of a controller that is not running.
private struct StoppedRaftService: RaftService {
    var status: RaftStatus {
        RaftStatus(id: 0, role: .unknown, term: 0, commitIndex: 0, appliedIndex: 0, leader: nil, isServing: false)
    }
    var statistics: RaftStatistics { RaftStatistics(status: self.status) }
    func statusChanges() -> AsyncStream<RaftStatus> { AsyncStream { nil } }
    func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value { try body(LeaseState()) }
    var globalTime: GlobalTime { .zero }
    func ping() async {}
    func whenApplied(_ index: UInt64, deadline: Uptime, _ body: @escaping @Sendable (Bool) -> Void) { body(false) }
    func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool) -> AsyncStream<LeaseEvents> {
        AsyncStream { nil }
    }
    func tickClock() {}
}

extension RaftService {
    /// Waits until the log entry with this index is applied. Throws `NotApplied` at the deadline, or when the worker
    /// stops.
    func applied(_ index: UInt64, deadline: Uptime) async throws {
        let isApplied = await withCheckedContinuation { continuation in
            self.whenApplied(index, deadline: deadline) { continuation.resume(returning: $0) }
        }
        if !isApplied { throw NotApplied() }
    }
}
