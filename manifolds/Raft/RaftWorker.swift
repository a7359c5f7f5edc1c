package import DependencyEngine
import HoldfastConsensus
package import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging
import NIOCore
import NIOPosix

/// Runs this controller's part of the Raft cluster.
///
/// Raft runs on an event loop with its own thread, which also handles connections to other controllers. This thread
/// does not belong to Swift's cooperative thread pool. So a task that blocks a thread of the pool cannot delay
/// elections and heartbeats.
package struct RaftWorker: ReportingWorker {
    /// The functions of Raft that other workers can use.
    package let service: any RaftService

    private let identity: ControllerIdentity
    private let operations: any OperationHub
    private let links: PeerLinks
    private let options: RaftOptions
    private let threads: RaftThreads
    private let store: any LogStore
    private let marker: RunMarker?
    /// The contents of the log when it was opened. `start` removes them, so that they do not stay in memory.
    private let durable: Locked<DurableState>
    private let mailbox: RaftMailbox
    private let replica: LeaseReplica
    private let status: StatusFeed
    private let meter: RaftMeter
    private let events: EventBroadcaster

    /// Opens the Raft log and reads its contents. `run` closes the log at its end.
    package static func open(
        directory: DataDirectory,
        identity: ControllerIdentity,
        operations: any OperationHub,
        peerLinks: PeerLinks,
        options: RaftOptions
    ) async throws -> RaftWorker {
        let threads = RaftThreads(eventLoop: peerLinks.eventLoop)
        do {
            let (store, durable) = try await threads.disk.runIfActive {
                try RaftLogFile.open(in: directory, identity, keeping: options.trailingBytes / 4)
            }
            return RaftWorker(
                identity: identity,
                operations: operations,
                peerLinks: peerLinks,
                options: options,
                threads: threads,
                store: store,
                durable: durable,
                marker: RunMarker(in: directory)
            )
        } catch {
            await threads.shutDown()
            throw error
        }
    }

    /// Creates a worker with a log that is already open. Only `open` and tests call this.
    init(
        identity: ControllerIdentity,
        operations: any OperationHub,
        peerLinks: PeerLinks,
        options: RaftOptions,
        threads: RaftThreads,
        store: any LogStore,
        durable: DurableState,
        marker: RunMarker? = nil
    ) {
        self.marker = marker
        self.identity = identity
        self.operations = operations
        self.links = peerLinks
        self.options = options
        self.threads = threads
        self.store = options.appendDelay > .zero ? SlowedLogStore(store, shortest: options.appendDelay) : store
        self.durable = Locked(durable)
        self.mailbox = RaftMailbox(eventLoop: threads.eventLoop)
        self.replica = LeaseReplica()
        self.events = EventBroadcaster()
        let status = RaftStatus(
            id: identity.id,
            role: .unknown,
            term: durable.term,
            commitIndex: 0,
            appliedIndex: 0,
            leader: nil,
            isServing: false
        )
        self.status = StatusFeed(status)
        self.meter = RaftMeter(status, stateLimitBytes: options.stateLimitBytes)
        self.service = RaftAccess(
            mailbox: self.mailbox,
            replica: self.replica,
            meter: self.meter,
            status: self.status,
            events: self.events,
            administration: RaftAdministrator(
                mailbox: self.mailbox,
                identity: identity,
                snapshots: threads.snapshots,
                store: store
            )
        )
    }

    /// Runs Raft until the engine stops the worker. Throws if Raft has to stop because of an error.
    ///
    /// The engine then restarts the worker, which reads the log from the disk again. If a restart cannot help, the
    /// error is `Verdict.fatal`, which shuts down the engine.
    package func run(_ context: WorkerContext) async throws {
        if self.options.appendDelay > .zero {
            context.logger.critical(
                "FAULT INJECTION: every durable append takes at least \(self.options.appendDelay); for drills only"
            )
        }
        let outcome: Result<Void, any Error>
        if context.stop.isRequested {
            outcome = .success(())
            try? await self.threads.disk.runIfActive { [store] in try store.close() }
        } else {
            outcome = await self.participate(context)
        }
        self.mailbox.close()
        self.status.finish()
        self.events.finish()
        if case .success = outcome { try? await self.threads.disk.runIfActive { self.marker?.remove() } }
        await self.threads.shutDown()
        try outcome.get()
    }

    /// Returns the role and term of this controller, the leader, and the indexes of the last committed and the last
    /// applied log entry.
    package func report() async -> [String: String] {
        let status = self.status.current
        return [
            "role": "\(status.role)", "term": "\(status.term)", "committed": "\(status.commitIndex)",
            "applied": "\(status.appliedIndex)", "leader": status.leader.map { "\($0.id)" } ?? "none",
        ]
    }

    private func participate(_ context: WorkerContext) async -> Result<Void, any Error> {
        let (halts, halted) = AsyncStream.makeStream(of: NodeHalt.self, bufferingPolicy: .bufferingOldest(1))
        do {
            try await self.start(context.logger) { halted.yield($0) }
        } catch {
            try? await self.threads.disk.runIfActive { [store] in try store.close() }
            // A restart of the worker cannot repair a log or snapshot that cannot be read. Shut down the engine in this
            // case, so that an operator notices the problem.
            if let error = error as? NodeError, !error.code.isRetryable { return .failure(Verdict.fatal(error)) }
            return .failure(error)
        }
        context.ready()
        let outcome = await self.serve(context, halts: halts)
        if case .success = outcome { await self.handOver() }
        await self.onShell { shell, done in shell.close().cascade(to: done) }
        return outcome
    }

    /// Waits until the engine stops the worker, or until Raft stops because of an error. If the engine drains the
    /// worker before that, transfers the leadership to another controller.
    private func serve(_ context: WorkerContext, halts: AsyncStream<NodeHalt>) async -> Result<Void, any Error> {
        do {
            try await withThrowingTaskGroup(of: Bool.self) { group in
                group.addTask {
                    await context.stop.wait()
                    return true
                }
                group.addTask {
                    for await halt in halts {
                        let error = RaftError(description: halt.reason)
                        throw halt.isRetryable ? error : Verdict.fatal(error)
                    }
                    return false
                }
                group.addTask {
                    await context.stop.drainRequested()
                    // `drainRequested()` also returns if this task is cancelled. There is nothing to do in that case.
                    guard context.stop.isDraining else { return false }
                    await self.handOver()
                    context.finishedDraining()
                    return false
                }
                defer { group.cancelAll() }
                while let isOver = try await group.next() { if isOver { return } }
            }
            return .success(())
        } catch {
            return .failure(error)
        }
    }

    // MARK: On Raft's event loop

    private func start(_ logger: Logger, halted: @escaping @Sendable (NodeHalt) -> Void) async throws {
        let loop = self.threads.eventLoop
        let network = RaftNetwork(links: self.links, logger: logger) { [mailbox] peer, isSent in
            mailbox.post { $0.handle(.snapshotTransferEnded(to: peer, delivered: isSent)) }
        }
        let previousStart = try await self.threads.disk.runIfActive { self.marker?.create() }
        try await loop.submit {
            let now = Milliseconds(clamping: Uptime.sinceBoot().wholeMilliseconds)
            let local = Server(id: ServerID(self.identity.id), address: self.identity.address)
            var node = try Node(
                server: local,
                start: self.durable.withLock { exchange(&$0, with: .empty) },
                machine: LeaseMachine(replica: self.replica),
                options: self.options.node(local.id),
                now: now
            )
            node.readEntry = { [store = self.store] in try store.loadEntries($0..<$0 + 1).first }
            let shell = RaftShell(
                node: node,
                parts: RaftShell.Parts(
                    eventLoop: loop,
                    disk: DiskQueue(store: self.store, pool: self.threads.disk, eventLoop: loop),
                    send: { network.send($0, to: $1) },
                    snapshots: self.threads.snapshots,
                    operations: self.operations,
                    limits: RaftShell.Limits(operations: self.options.batchOperations, bytes: self.options.batchBytes),
                    firstTime: self.options.firstTime,
                    meter: self.meter,
                    consumer: self.mailbox,
                    status: self.status,
                    events: self.events,
                    logger: logger,
                    halted: halted,
                    membersChanged: { self.updateMembers($0, logger) },
                    starts: self.identity.starts,
                    isConnected: { self.links.isConnected(to: $0.rawValue) },
                    formats: { self.links.formats(of: $0.rawValue) }
                )
            )
            shell.stability = Stability(previousStart: previousStart, now: .sinceBoot())
            self.mailbox.open(NIOLoopBound(shell, eventLoop: loop))
            shell.start()
        }.get()
        // Ignore requests for votes until all other controllers have connected, because one of them may report that
        // this controller's disk is an old copy. After one election time-out, accept the requests even if some
        // controllers have not connected.
        let latest = Uptime.sinceBoot() + self.options.electionTimeout
        self.links.onStoppedPeer { [mailbox] peer in mailbox.post { $0.handle(.peerStopped(ServerID(peer))) } }
        network.receive { [mailbox, links] messages, peer in
            let mayVote = .sinceBoot() >= latest || links.peers.allSatisfy(links.isConnected)
            let accepted = mayVote ? messages : messages.filter { if case .requestVote = $0 { false } else { true } }
            mailbox.post { $0.received(accepted, from: peer) }
        }
    }

    private func updateMembers(_ committed: ClusterConfiguration, _ logger: Logger) {
        let members = self.identity.members
        guard members.merge(Members(committed)) else { return }
        self.links.membersChanged()
        if members.current.excludes(self.identity.id) {
            self.identity.starts?.refuse(.removed, as: self.identity.id)
        }
        self.threads.disk.submit { _ in
            do { try members.save() } catch { logger.warning("cannot write the new members to cluster.json: \(error)") }
        }
    }

    private func handOver() async {
        await self.onShell { shell, done in
            shell.drain().cascade(to: done)
        }
    }

    private func onShell(_ body: @escaping @Sendable (RaftShell, EventLoopPromise<Void>) -> Void) async {
        let promise = self.threads.eventLoop.makePromise(of: Void.self)
        if !self.mailbox.post({ body($0, promise) }) { promise.succeed() }
        try? await promise.futureResult.get()
    }
}

extension RaftOptions {
    /// Returns the options for the `Node` of the controller `id`.
    ///
    /// `snapshotDelayPercent` raises the thresholds for the first snapshot. It depends on the id, so that up to five
    /// controllers with consecutive ids take their snapshots at different times.
    fileprivate func node(_ id: ServerID) -> NodeOptions {
        var options = NodeOptions(
            core: RaftCoreOptions(
                electionTimeout: Milliseconds(clamping: self.electionTimeout.wholeMilliseconds),
                heartbeatInterval: Milliseconds(clamping: self.heartbeat.wholeMilliseconds),
                preVote: self.preVote,
                snapshotTrailing: self.trailingEntries,
                seed: .random(in: .min ... .max)
            ),
            snapshotThreshold: self.snapshotThreshold,
            snapshotBytes: self.snapshotBytes,
            snapshotDelayPercent: Int(id.rawValue % 5) * 20,
            trailingBytes: self.trailingBytes,
            transferTimeout: Milliseconds(clamping: self.handoverTimeout.wholeMilliseconds)
        )
        options.servesAlone = self.servesAlone
        options.pauseAfterRestart = Milliseconds(Succession.pauseAfterRestart.wholeMilliseconds)
        return options
    }
}
