import DependencyEngine
import EngineAgent
import Glibc
import HoldfastController
import HoldfastLeases
import HoldfastManifolds
import HoldfastSystemd
import HoldfastUtilities
import Logging

/// Runs a controller with the configuration at `path`, and then ends the process.
package func runController(configurationPath path: String?) async -> Never {
    ControllerProcess.keepMemory()
    // New files are readable only by the user that runs the controller, because they contain secrets and leases.
    umask(0o077)
    let process = AgentProcess(name: ControllerConfiguration.agent, messageIDs: JournalEvents.messageIDs)
    await process.run {
        let settings: LoadedSettings<ControllerConfiguration> = try process.start(version: programVersion, path: path)
        try await EmptyController.enrolIfNeeded(settings.value, logger: process.logger)
        // Check the data directory's format, and lock the directory if it is already mounted. If it is not mounted yet,
        // the worker `data-directory` later waits for the mount and acquires the lock.
        let directory = settings.value.dataDirectory
        do { try DataDirectory(path: directory).checkVersion() } catch { throw ConfigurationError("\(error)") }
        if access("\(directory)/identity", F_OK) == 0 { try await ProcessLock.acquire(directory: directory) }
        let agent = try await ControllerAgent(
            settings: settings,
            logger: process.logger,
            recordsFaults: true,
            droppedLogLines: { process.sink.droppedLines }
        )
        return ControllerProcess(agent: agent, process: process)
    }
}

private struct ControllerProcess: Supervised {
    let agent: ControllerAgent
    let process: AgentProcess
    let needsPolling = true

    var control: EngineControl { self.agent.control }

    func socketPath() async -> String? {
        // The socket is in the data directory, so create it only after this process has locked that directory.
        guard (try? await self.control.engine.ready("data-directory")) != nil else { return nil }
        return self.agent.settings.value.engineSocket
    }

    /// Returns the controller's health. A controller counts as ready even if the cluster has no leader, because an
    /// election may need other controllers that are started later.
    func status(_ report: EngineReport) async -> AgentHealth {
        let address = await self.control.engine.currentValue(of: .apiServer)?.address
        guard let address, let raft = await self.control.engine.currentValue(of: .raft)?.status else {
            let problem = ["data-directory", "identity", "apiserver", "raft"].compactMap { report[$0] }.first(
                where: \.isFailing
            )?.lastError
            let worker = address == nil ? "apiserver" : "raft"
            return AgentHealth(
                notReady: problem.map { "waiting: \($0)" }
                    ?? "\(worker) is not running: see 'holdfast logs \(worker.quotedForShell)'"
            )
        }
        let role =
            raft.role == .leader
            ? "leader of term \(raft.term)" : raft.leader.map { "following controller \($0.id) in term \(raft.term)" }
        let rules = HealthRules(essential: [], essentialPrograms: self.control.plugins?.essentialWorkers ?? [])
        var health = await self.control.engine.runner.health(report, rules)
        let outages = await self.control.engine.currentValue(of: .health)?.current.outages ?? []
        let controller = ControllerHealth(raft: raft, outages: outages)
        let activity =
            switch controller.state {
            case .serving: "serving on \(address)"
            case .interrupted: "listening on \(address)"
            case .failing: "cannot serve on \(address)"
            }
        health.headline = "ready"
        health.summary = [activity, controller.problem, role].compactMap(\.self).joined(separator: "; ")
        return health
    }

    func reload() async throws -> ReloadResult { try await self.agent.reload(in: self.process) }

    func respond() async { await waitForEventLoops(and: self.control.engine.currentValue(of: .raft)) }

    func plannedEnd(after error: EngineError?) -> String? {
        guard let cause = error?.underlyingError as? IdentityError, cause.code == .refused(.removed) else { return nil }
        return cause.message
    }

    /// Returns the exit status of the process. A fatal error results in `EX_CONFIG`, because an operator must fix it,
    /// unless the error has its own exit status.
    func exitStatus(after error: EngineError?) -> Int32 {
        if error?.code == .fatal, !(error?.underlyingError is any ExitStatusError) {
            EX_CONFIG
        } else {
            error?.exitStatus ?? 0
        }
    }

    /// Configures the C library so that it reuses most freed memory instead of returning it to the kernel.
    ///
    /// Each snapshot allocates and frees several megabytes. The kernel clears new memory before it can be used, and
    /// this would delay Raft's event loop. Free memory at the end of a thread's heap is still returned, because
    /// `releaseFreeMemory` cannot release it later.
    ///
    /// `mallopt` is looked up by name, because Swift's module for the C library does not declare it.
    static func keepMemory() {
        guard let symbol = dlsym(nil, "mallopt") else { return }
        let mallopt = unsafeBitCast(symbol, to: (@convention(c) (Int32, Int32) -> Int32).self)
        let (trimThreshold, mmapThreshold): (Int32, Int32) = (-1, -3)
        _ = mallopt(mmapThreshold, 32 << 20)
        _ = mallopt(trimThreshold, 4 << 20)
    }

}
