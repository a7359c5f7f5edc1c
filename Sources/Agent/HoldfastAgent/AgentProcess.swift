import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastResources
import Logging
import ServiceLifecycle
import Systemd
import UnixSignals
import Utilities

/// Runs the agent as the main task of a process. This also sets up the log, handles signals, and determines the exit
/// status.
package enum AgentProcess {
    /// Runs the agent with the configuration at `path` until it stops.
    ///
    /// - Returns: the exit status: 0 after a requested stop, 78 (`EX_CONFIG`) if a restart cannot help, and 1 after any other
    ///   failure. The error or the restart policy of a plugin's worker can specify another status.
    package static func run(configurationPath path: String) async -> Int32 {
        // Handle SIGHUP before reading the file, so that no change of the file is missed.
        let reloads = await UnixSignalsSequence(trapping: .sighup)
        self.keepMemory()
        self.raiseDescriptorLimit()
        // New files are readable only by the user that runs the agent, because they contain secrets and leases.
        umask(0o077)
        let sink = LogSink(
            identifier: "holdfastd",
            destination: LogSink.detect(environment: ProcessInfo.processInfo.environment),
            prepareForJournal: JournalEvents.prepare
        )
        // Write the last log lines before the process exits.
        defer { sink.flush() }
        LoggingSystem.bootstrap { ServiceLogHandler(label: $0, sink: sink) }
        let logger = Logger(label: "holdfastd")
        do {
            let configuration = try AgentConfiguration.load(path: path)
            sink.level = configuration.logLevel
            logger.notice("starting version \(programVersion) with \(path)", metadata: ["event": "agent-started"])
            let agent = try await Agent(
                configuration: configuration,
                logger: logger,
                droppedLogLines: { sink.droppedLines }
            )
            // Do not set a time limit for the shutdown here. The engine already limits its own shutdown to 20 seconds.
            let host = ServiceGroup(
                configuration: ServiceGroupConfiguration(
                    services: [
                        .init(
                            service: agent,
                            successTerminationBehavior: .gracefullyShutdownGroup,
                            failureTerminationBehavior: .cancelGroup
                        ),
                        .init(
                            service: ConfigurationReloader(
                                signals: reloads,
                                path: path,
                                agent: agent,
                                sink: sink,
                                logger: logger
                            )
                        ),
                    ],
                    gracefulShutdownSignals: [.sigterm, .sigint],
                    logger: logger
                )
            )
            try await host.run()
            logger.notice("stopped", metadata: ["event": "agent-stopped"])
            return 0
        } catch {
            logger.critical("the agent failed: \(error)", metadata: ["event": "agent-failed"])
            ServiceNotifier().notify(.status("failed: \(error)"))
            if error is ConfigurationError { return EX_CONFIG }
            if case .fatal(_, let cause) = error as? EngineError, !(cause is any ExitStatusError) { return EX_CONFIG }
            return (error as? EngineError)?.exitStatus ?? 1
        }
    }

    /// Raises the limit of open files as far as allowed. The usual limit of 1,024 is too low, because each client needs one.
    private static func raiseDescriptorLimit() {
        let resource = Int32(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(resource, &limit)
    }

    /// Configures the C library so that it reuses most freed memory instead of returning it to the kernel.
    ///
    /// Each snapshot allocates and frees several megabytes. The kernel clears new memory before it can be used, and this would
    /// delay Raft's event loop. Free memory at the end of a thread's heap is still returned, because `releaseFreeMemory` cannot
    /// release it later.
    ///
    /// `mallopt` is looked up by name, because Swift's module for the C library does not declare it.
    private static func keepMemory() {
        guard let symbol = dlsym(nil, "mallopt") else { return }
        let mallopt = unsafeBitCast(symbol, to: (@convention(c) (Int32, Int32) -> Int32).self)
        let (trimThreshold, mmapThreshold): (Int32, Int32) = (-1, -3)
        _ = mallopt(mmapThreshold, 32 << 20)
        _ = mallopt(trimThreshold, 4 << 20)
    }

    /// Writes an error message to standard error.
    package static func printError(_ message: String) {
        let line = Array("holdfastd: \(message)\n".utf8)
        _ = line.withUnsafeBytes { Glibc.write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }
}

/// Reads the configuration again after each SIGHUP, and applies the settings that can change while the agent runs.
private struct ConfigurationReloader: Service {
    let signals: UnixSignalsSequence
    let path: String
    let agent: Agent
    let sink: LogSink
    let logger: Logger

    func run() async throws {
        for await _ in self.signals.cancelOnGracefulShutdown() { ServiceNotifier().reloading { self.reload() } }
    }

    private func reload() {
        let file: AgentConfiguration
        do throws(ConfigurationError) { file = try .load(path: self.path) } catch {
            self.logger.error(
                "failed to reload the configuration, keeping the current one: \(error)",
                metadata: ["event": "reload-failed"]
            )
            self.agent.reloadFailed(error)
            return
        }
        let needsRestart = self.agent.reload(file)
        self.sink.level = file.logLevel
        self.logger.notice(
            "reloaded the configuration: log-level is \(file.logLevel), lease-transport is \(file.leaseTransport.rawValue)",
            metadata: ["event": "reloaded"]
        )
        guard !needsRestart.isEmpty else { return }
        self.logger.warning(
            "some changed settings take effect only after a restart: \(needsRestart.joined(separator: ", "))"
        )
    }
}
