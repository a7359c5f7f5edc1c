import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastCAgent
import HoldfastCProcess
import HoldfastExternalPrograms
package import HoldfastSystemd
import HoldfastUtilities
package import Logging
import UnixSignals

/// The process around an engine: its log, signals, control socket, messages to systemd, and exit status.
///
/// `Agent` and `holdfastd` use this type.
package struct AgentProcess: Sendable {
    /// Writes the log to the journal or to standard error. Set its `level` from your settings.
    package let sink: LogSink
    /// The logger for the engine.
    package let logger: Logger
    let name: String
    private let wording: any AgentWording
    private let terminal = TerminalWatch()

    /// Prepares the process, and bootstraps swift-log. Call this only once.
    ///
    /// - Parameters:
    ///   - name: The program's name in the journal.
    ///   - messageIDs: The `MESSAGE_ID` for each value of the metadata `event`, if the program has its own catalogue.
    ///   - journalFields: Metadata that the journal gets with each event.
    ///   - metadataProvider: Adds metadata to all log lines.
    ///   - logHandler: Wraps or replaces the handler of each logger; see `Agent.logHandler(label:standard:)`.
    package init(
        name: String,
        wording: any AgentWording = StandardWording(),
        messageIDs: [String: String]? = nil,
        journalFields: [String: String] = [:],
        metadataProvider: Logger.MetadataProvider? = nil,
        logHandler: @escaping @Sendable (_ label: String, _ standard: any LogHandler) -> any LogHandler = { $1 }
    ) {
        Self.prepareSignals()
        Self.raiseDescriptorLimit()
        holdfast_flush_each_line()
        (self.name, self.wording) = (name, wording)
        let ids = messageIDs ?? JournalCatalog(program: name).messageIDs
        // A unit that is one of several has its own name; see `UnitOptions.print`.
        let ownName =
            journalFields.isEmpty ? nil : serviceDirectory("RUNTIME_DIRECTORY", of: name)?.split(separator: "/").last
        let sink = LogSink(
            identifier: ownName.map(String.init) ?? name,
            destination: LogSink.detect(environment: ProcessInfo.processInfo.environment)
        ) {
            JournalCatalog.prepare(&$0, messageIDs: ids)
            if $0.metadata["event"] != nil { $0.metadata.merge(journalFields) { $1 } }
        }
        LoggingSystem.bootstrap(
            { label, provider in
                let backend = logHandler(label, ServiceLogHandler(label: label, sink: sink))
                var handler: any LogHandler =
                    backend is ServiceLogHandler ? backend : CustomLogHandler(backend, sink: sink)
                handler.metadataProvider = provider
                return handler
            },
            metadataProvider: metadataProvider
        )
        sink.separateStandardOutput()
        sink.console.use(wording.logNames)
        self.sink = sink
        self.logger = Logger(label: name)
        if self.logger.handler is ServiceLogHandler { programConsole.withLock { $0 = sink } }
    }

    /// Sets how the process reacts to signals until the engine runs. `init` calls this, but a program can do so
    /// earlier.
    package static func prepareSignals() {
        // The engine does not run yet, so there is nothing to reload or to shut down. Ignore SIGHUP, and exit at once
        // on the other signals.
        signal(SIGHUP, SIG_IGN)
        for number in [SIGTERM, SIGINT, SIGQUIT] { signal(number) { _ in _exit(0) } }
        // If the journal stops, writing to standard error raises SIGPIPE, which must not end the agent.
        signal(SIGPIPE, SIG_IGN)
        Self.silenceDispatch()
        // systemd's watchdog aborts a hung service with a signal. Replace Swift's crash handler, which would not end
        // the process after that signal.
        if ServiceNotifier().watchdogTimeout != nil { holdfast_handle_crashes() }
    }

    /// Turns off the log of libdispatch. That log uses `syslog`, which blocks while journald is not reading messages.
    /// In Swift 6.3.1, it gets a line whenever a process without privileges cannot raise the priority of a thread.
    package static func silenceDispatch() { setenv("LIBDISPATCH_LOG", "NO", 0) }

    /// Reads the settings with which the agent starts, and sets the log level.
    package func start<Settings>(version: String, path: String?) throws -> LoadedSettings<Settings> {
        let settings = try LoadedSettings<Settings>(agent: self.name, path: path)
        self.sink.level = settings.logLevel
        self.logger.notice(
            "starting version \(version)\(path.map { " with \($0)" } ?? "")",
            metadata: ["event": "agent-started"]
        )
        return settings
    }

    /// Calls `prepare`, which reads the settings and installs the workers. Then runs the engine, and exits the process
    /// when the engine has ended.
    ///
    /// The exit status is 0 after a clean shutdown. After an `ExitStatusError`, such as `ConfigurationError`, it is the
    /// status of that error. After any other error, it is 1.
    package func run(_ prepare: () async throws -> any Supervised) async -> Never {
        // Handle SIGHUP before the settings are read, so that no change is missed.
        let reloads = await UnixSignalsSequence(trapping: .sighup)
        let agent: any Supervised
        do { agent = try await prepare() } catch {
            self.reportFailure(error.readableText)
            exit((error as? any ExitStatusError)?.exitStatus ?? EXIT_FAILURE)
        }
        let reporter = SystemdReporter(agent: agent, logger: self.logger)
        reporter.start()
        let requests = AgentRequests(reporter: reporter, sink: self.sink)
        Task(executorPreference: Engine.threads) {
            for await _ in reloads {
                self.terminal.recordSignal()
                _ = try? await requests.reload(waits: false) { _ in }
            }
        }
        self.terminal.onHangUp {
            self.logger.notice("the terminal was closed")
            agent.control.engine.shutdown()
        }
        let socket = Task(executorPreference: Engine.threads) {
            await keepServing("commands", logger: self.logger) {
                guard let path = try await agent.socketPath() else { return }
                try await EngineSocket(path: path, logger: self.logger, call: requests.call).serve()
            }
        }
        await agent.control.engine.runAndExit {
            guard await !self.sink.finishOutput(clock: EngineClock.real) else { return }
            self.logger.warning("the last output of programs is lost, because nobody reads it")
        } finish: { error in
            if let reason = agent.plannedEnd(after: error) {
                self.logger.notice("stopped: \(reason)", metadata: ["event": "agent-stopped"])
                ServiceNotifier().notify(.status(reason))
            } else if let error {
                self.reportFailure(self.wording.summary(of: error))
            } else {
                self.logger.notice("stopped", metadata: ["event": "agent-stopped"])
            }
            requests.engineHasEnded(problem: error.map(self.wording.text(of:)))
            await requests.waitForFollowers()
            socket.cancel()
            await socket.value
            return agent.exitStatus(after: error)
        }
    }

    /// Logs why the agent has failed.
    ///
    /// - Parameter problems: one problem in each line.
    private func reportFailure(_ problems: String) {
        for problem in problems.split(separator: "\n") {
            let line = self.wording.line(forFailure: String(problem))
            self.logger.log(level: line.level, "\(line.text)", metadata: ["event": "agent-failed"])
        }
        ServiceNotifier().notify(.status(KnownSecrets.hide(in: "failed: \(problems.asOneLine)")))
    }

    /// Raises the limit of open files as far as allowed. The usual limit of 1,024 is too low, because each connected
    /// client needs a file descriptor.
    private static func raiseDescriptorLimit() {
        let resource = Int32(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(resource, &limit)
    }
}
