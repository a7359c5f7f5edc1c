import DependencyEngine
import EngineAgent
import Glibc
import HoldfastUtilities
import Logging
import ProcessWorkers

/// The process of `holdfast-agent run`.
struct RunningStack: Supervised {
    private let command: RunStack
    private let process: AgentProcess
    /// This is determined only once, because a symbolic link in the path can change.
    private let location: StackLocation?
    private let stack: Stack
    private let configured: ConfiguredEngine<NoSettings>
    private let progress: Locked<StackProgress>

    let needsPolling = false

    var control: EngineControl { self.configured.control }

    var reasonToKeepRunning: String? {
        guard StackOptions.isService else { return nil }
        return "systemd would start this stack again: stop its unit with systemctl, or name the programs to stop"
    }

    /// Reads the files, and installs the programs.
    init(_ command: RunStack, in process: AgentProcess) async throws {
        let source = try command.files.source()
        let (location, state) = (command.files.location, command.state.directory(of: HoldfastAgent.name))
        try await command.address.lockIfPossible {
            try await command.address.lock(location, remedy: command.selection.remedyBesideAgent)
        }
        if let state { try await ProcessLock.acquire(stateDirectory: state) }
        let metrics = try AgentMetrics(listen: command.listen.address)
        let settings =
            try process.start(version: programVersion, path: StackOptions.settingsFile) as LoadedSettings<NoSettings>
        (self.command, self.process, self.location) = (command, process, location)
        self.progress = Locked(StackProgress(logger: process.logger))
        self.stack = Stack(
            selection: command.selection.names,
            shutdown: command.shutdown,
            logger: process.logger,
            metrics: metrics.factory
        )
        self.configured = try await self.stack.load(source, settings: settings, state: state, logger: process.logger)
        try await metrics.serve(self, name: HoldfastAgent.name, logger: process.logger)
    }

    func socketPath() async throws -> String? {
        try await self.command.address.lock(self.location)
    }

    func status(_ report: EngineReport) async -> AgentHealth {
        let runner = self.control.engine.runner
        let manual = await runner.unrequestedWorkers
        if report.state == .running, report.manifolds.allSatisfy({ manual.contains($0.name) }) {
            return AgentHealth(unhealthy: "nothing runs, because all programs are manual")
        }
        var rules = HealthRules(essential: [], essentialPrograms: self.control.plugins?.essentialWorkers ?? [])
        rules.watchesAll = true
        rules.unlisted = [Resource<any ProgramLeases>.programLeases.name]
        return await runner.health(report, rules)
    }

    /// Hides the connection to the cluster while it works, because it is not one of the user's programs.
    func lists(_ worker: ManifoldReport) -> Bool {
        worker.name != Resource<any ProgramLeases>.programLeases.name || worker.state != .ready
    }

    func observe(_ report: EngineReport) -> Bool {
        self.progress.withLock { $0.logSlowStarts(in: report, now: .sinceBoot()) }
    }

    func observeStop() async {
        let runner = self.control.engine.runner
        let running = await runner.runningWorkers.filter(\.isRunningExternally).map(\.name)
        let awaited = await runner.endingWorkers.filter(running.contains)
        self.progress.withLock {
            $0.logStop(
                awaiting: awaited,
                running: running,
                hasSignal: Engine.hasReceivedSignal,
                hasTerminal: isatty(STDERR_FILENO) == 1
            )
        }
    }

    func reload() async throws -> ReloadResult {
        try await self.configured.reload(in: self.process, path: StackOptions.settingsFile)
    }

    func plannedEnd(after error: EngineError?) -> String? {
        self.stack.statusOfEndingProgram.map { "the stack has stopped with status \($0)" }
    }

    func exitStatus(after error: EngineError?) -> Int32 {
        // If the agent stops before an awaited program has ended by itself, exit with a failure, because interrupted
        // tests have not passed.
        let awaitsProgram = self.control.plugins?.programs.contains(where: self.stack.awaits) == true
        return self.stack.statusOfEndingProgram ?? (awaitsProgram ? EXIT_FAILURE : error?.exitStatus ?? 0)
    }
}
