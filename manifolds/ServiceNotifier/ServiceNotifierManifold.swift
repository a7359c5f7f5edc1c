package import DependencyEngine
import HoldfastResources
import Leases
import Logging
package import NIOCore
import Systemd
import Utilities

extension Manifold {
    /// Reports the agent's state to systemd. It requires no other worker, so it can also report that Raft or the API
    /// server is not running.
    ///
    /// - Parameters:
    ///   - apiLoops: the event loops of the API server, which the watchdog checks.
    ///   - reloadError: why the last reload has failed, or `nil`.
    package static func serviceNotifier(apiLoops: [any EventLoopGroup], reloadError: Watched<String?>) -> Manifold {
        Manifold("service-notifier", needs: .engine, .raft.deferred, .apiServer.deferred) { engine, raft, apiServer in
            ServiceNotifierWorker(
                engine: engine,
                apiLoops: apiLoops,
                reloadError: reloadError,
                raft: raft,
                apiServer: apiServer
            )
        }
    }
}

struct ServiceNotifierWorker: Worker {
    let notifier = ServiceNotifier()
    let engine: Engine
    let apiLoops: [any EventLoopGroup]
    let reloadError: Watched<String?>
    let raft: Deferred<any RaftService>
    let apiServer: Deferred<any APIServer>

    private enum Change: Sendable {
        case raft(RaftStatus?)
        case apiServer(address: String?)
        case workerFailed
        case reload(error: String?)
    }

    func run(_ context: WorkerContext) async throws {
        let (changes, continuation) = AsyncStream.makeStream(of: Change.self, bufferingPolicy: .bufferingNewest(64))
        // This task is not part of the group, because a blocked event loop must not keep the worker from stopping.
        let watchdog = self.notifier.watchdogTimeout.map { timeout in
            Task { try await self.notifyWatchdog(every: timeout / 4, context) }
        }
        defer { watchdog?.cancel() }
        let events = self.engine.observe()
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for await event in events where event.kind == .failed { continuation.yield(.workerFailed) }
            }
            group.addTask {
                for await error in self.reloadError.changes() { continuation.yield(.reload(error: error)) }
            }
            group.addTask { await self.followRaft(continuation) }
            group.addTask {
                for await server in self.apiServer.changes() {
                    continuation.yield(.apiServer(address: server?.address))
                }
            }
            group.addTask {
                await context.stop.wait()
                continuation.finish()
            }
            var state = ServiceState()
            for await change in changes {
                switch change {
                case .raft(let status): state.raft = status
                case .apiServer(let address): state.apiAddress = address
                case .workerFailed: break
                case .reload(let error): state.reloadError = error
                }
                state.problem = state.raft == nil || state.apiAddress == nil ? await self.problem() : nil
                guard let report = state.nextReport(), !context.stop.isDraining else { continue }
                if report.isReady {
                    self.notifier.notify(.ready, .status(report.status))
                    context.logger.notice("ready: \(report.status)", metadata: ["event": "agent-ready"])
                } else {
                    self.notifier.notify(.status(report.status))
                }
            }
            group.cancelAll()
        }
    }

    /// Returns the error that keeps Raft or the API server from running, if there is one.
    private func problem() async -> String? {
        let report = await self.engine.report()
        return ["data-directory", "identity", "apiserver", "raft"].compactMap { report[$0] }
            .filter { $0.state == .backingOff || $0.state == .starting }.compactMap(\.lastError).first
    }

    /// Notifies systemd's watchdog each time that the engine, the API server and Raft have all responded. Raft does not have to
    /// run or to have a leader, because a restart of this agent would not help with that.
    private func notifyWatchdog(every interval: Duration, _ context: WorkerContext) async throws {
        while true {
            for loop in self.apiLoops.flatMap({ $0.makeIterator() }) { try await loop.submit {}.get() }
            await self.raft.current?.ping()
            self.notifier.notify(.watchdog)
            // The engine's thread ends this sleep.
            try await context.clock.sleep(for: interval)
        }
    }

    /// Sends each status of Raft to `changes`, and `nil` when the Raft worker is not running.
    private func followRaft(_ changes: AsyncStream<Change>.Continuation) async {
        var following: Task<Void, Never>?
        for await raft in self.raft.changes() {
            following?.cancel()
            guard let raft else {
                changes.yield(.raft(nil))
                continue
            }
            following = Task {
                for await status in raft.statusChanges() where !Task.isCancelled { changes.yield(.raft(status)) }
            }
        }
        following?.cancel()
    }
}

/// The state of Raft and the API server, from which the reports to systemd are created.
struct ServiceState {
    struct Report: Hashable {
        /// Whether to tell systemd that the service has started. This is true in only one report.
        var isReady: Bool
        var status: String
    }

    /// The current status of Raft. `nil` while the Raft worker is not running.
    var raft: RaftStatus?
    /// The address on which the API server listens. `nil` while the server is not running.
    var apiAddress: String?
    /// Why Raft or the API server cannot start, if that is known.
    var problem: String?
    /// Why the last reload has failed, or `nil` if it has not.
    var reloadError: String?
    private var wasReady = false
    private var lastStatus: String?

    /// Returns the next report, or `nil` if nothing has changed since the last one.
    ///
    /// `isReady` is true in the first report after both Raft and the API server have started. This report does not wait
    /// for a leader, because an election may need other controllers that are started later.
    mutating func nextReport() -> Report? {
        let status = self.status + (self.reloadError.map { "; the last reload failed: \($0)" } ?? "")
        let isReady = !self.wasReady && self.raft != nil && self.apiAddress != nil
        guard isReady || status != self.lastStatus else { return nil }
        self.wasReady = self.wasReady || isReady
        self.lastStatus = status
        return Report(isReady: isReady, status: status)
    }

    private var status: String {
        if let problem = self.problem { return "waiting: \(problem)" }
        guard let address = self.apiAddress else {
            return "the API server is not running: see 'holdfast logs apiserver'"
        }
        guard let raft = self.raft else {
            return "serving on \(address); raft is not running: see 'holdfast logs raft'"
        }
        switch (raft.role, raft.leader) {
        case (.leader, _): return "serving on \(address); leader of term \(raft.term)"
        case (_, let leader?): return "serving on \(address); following controller \(leader.id) in term \(raft.term)"
        case (_, nil): return "serving on \(address); no leader yet"
        }
    }
}
