import DependencyEngine
import HoldfastSystemd
import HoldfastUtilities
import Logging

/// Tells systemd when the agent is ready, reloads and stops, and what its status is. Also notifies the watchdog.
struct SystemdReporter: Sendable {
    /// While workers start or stop, the agent repeatedly asks systemd to extend its timeout by this time.
    private static let extraTime = Duration.seconds(30)
    /// The pause between two reports of the engine is this time multiplied by the number of workers. A report takes
    /// longer with more workers, so a large agent creates reports less often. With 10,000 workers, the status that
    /// systemd shows can be 3 s old.
    private static let pausePerWorker = Duration.microseconds(300)

    let agent: any Supervised
    let logger: Logger
    private let notifier = ServiceNotifier()
    private let reloadError = Locked<String?>(nil)
    /// Yields an element after each change in the engine, and after each reload.
    private let changes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    private var engine: Engine { self.agent.control.engine }

    /// Starts the tasks that report to systemd and that run until the process ends. These tasks are woken by the
    /// engine's thread, so they send nothing while that thread is blocked. Their errors are ignored, because the tasks
    /// throw only if they are cancelled.
    func start() {
        Task(executorPreference: Engine.threads) { try? await self.reportStatus() }
        Task(executorPreference: Engine.threads) { try? await self.reportStop() }
        guard let timeout = self.notifier.watchdogTimeout else { return }
        Task(executorPreference: Engine.threads) { try? await self.notifyWatchdog(every: timeout / 4) }
    }

    private func notifyWatchdog(every interval: Duration) async throws {
        while true {
            await self.agent.respond()
            self.notifier.notify(.watchdog)
            try await self.engine.clock.sleep(for: interval)
        }
    }

    /// Keeps `systemctl reload` from timing out, until the task is cancelled.
    func keepExtendingTimeout() async throws {
        while true {
            try await self.engine.clock.sleep(for: Self.extraTime / 3)
            self.notifier.notify(.extendTimeout(Self.extraTime))
        }
    }

    /// Reloads the agent, and returns a description of the changes. Call this from only one task at a time.
    func reload() async -> Result<ReloadResult, any Error> {
        var result = Result<ReloadResult, any Error>.failure(CancellationError())
        await self.notifier.reloading {
            do {
                let reload: ReloadResult = try await self.agent.reload()
                self.logger.notice("reloaded the configuration: \(reload.summary)", metadata: ["event": "reloaded"])
                self.reloadError.withLock { $0 = nil }
                result = .success(reload)
            } catch {
                self.logger.error(
                    "failed to reload the configuration, keeping the current one: \(error.readableText.asOneLine)",
                    metadata: ["event": "reload-failed"]
                )
                self.reloadError.withLock { $0 = KnownSecrets.hide(in: error.readableText).asOneLine }
                result = .failure(error)
            }
        }
        self.changes.continuation.yield()
        return result
    }

    /// The agent's health as text, with the problems of plugins and reloads.
    func text(of health: AgentHealth) -> String {
        let rejection = self.agent.control.plugins?.rejections.first.map { "; \($0)" } ?? ""
        return health.text + rejection
            + (self.reloadError.withLock { $0 }.map { "; the last reload failed: \($0)" } ?? "")
    }

    private func reportStatus() async throws {
        var changes = self.changes.stream.makeAsyncIterator()
        var (wasReady, wasHealthy, lastText, pause) = (false, false, "", Duration.milliseconds(5))
        var workerCount = 0
        while true {
            try await self.engine.clock.sleep(for: max(pause, Self.pausePerWorker * workerCount))
            pause = min(pause * 1.25, .seconds(1))
            let report = await self.engine.report()
            if report.state == .idle { continue }
            guard report.state == .running else { return }
            let wantsReports = self.agent.observe(report)
            let status = await self.agent.status(report)
            let text = self.text(of: status)
            if status.isHealthy, !exchange(&wasHealthy, with: true) {
                self.logger.notice("\(status.headline): \(text)", metadata: ["event": "agent-ready"])
            }
            if status.isReady, !exchange(&wasReady, with: true) {
                self.notifier.notify(.ready, .status(text))
            } else if text != lastText {
                self.notifier.notify(.status(text))
            }
            lastText = text
            // Ask systemd for more time only for a worker's first three attempts. Otherwise, a worker that keeps
            // failing would make `systemctl start` wait forever.
            let isStarting = report.manifolds.contains {
                [.starting, .started].contains($0.state) && !$0.standby && $0.attempt <= 3
            }
            if !wasReady, isStarting, pause == .seconds(1) {
                self.notifier.notify(.extendTimeout(Self.extraTime))
            }
            if wasReady { workerCount = report.manifolds.count }
            let watchesStarts = isStarting && !wasReady || wantsReports
            if !watchesStarts, !status.changesWithTime, !self.agent.needsPolling { await changes.next() }
        }
    }

    private func reportStop() async throws {
        for await _ in self.engine.runner.changes() {
            self.changes.continuation.yield()
            if await ![.idle, .running].contains(self.engine.state) { break }
        }
        self.notifier.notify(.stopping, .status(""), .extendTimeout(Self.extraTime))
        while true {
            try await self.engine.clock.sleep(for: .seconds(1))
            // Do not ask for more time if a process cannot be killed. systemd may be able to kill it.
            if let (worker, problem) = await self.engine.runner.survivors.first {
                self.notifier.notify(.status("\(worker): \(problem)"))
                continue
            }
            await self.agent.observeStop()
            let names = await self.engine.runner.endingWorkers
            self.notifier.notify(
                .status(names.isEmpty ? "" : "stopping \(names.abbreviated())"),
                .extendTimeout(Self.extraTime)
            )
        }
    }
}
