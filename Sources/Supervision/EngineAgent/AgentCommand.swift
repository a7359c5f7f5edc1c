import ArgumentParser
import CoreMetrics
import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastAgentCommands
import HoldfastCommandLineSupport
import HoldfastUtilities
import Logging

/// The command line of an `Agent`.
struct AgentCommand<Program: Agent>: AsyncParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: Program.name,
            version: Program.version,
            subcommands: [
                Run.self, Check.self, UnitCommand<Program>.self, Catalog.self, PluginStampCommand.self,
                LogsCommand<UnitOption<Program>>.self,
                EngineCommand<SocketAddressOption<Program>>.self,
            ],
            defaultSubcommand: Run.self
        )
    }

    struct Run: AsyncParsableCommand {
        static var configuration: CommandConfiguration {
            .init(commandName: "run", abstract: "Run the workers until SIGTERM or SIGINT. SIGHUP reloads the settings.")
        }

        @OptionGroup var options: RunOptions<Program>
        @OptionGroup var address: SocketAddressOption<Program>
        @Option(
            help: ArgumentHelp(
                "Remember crashes and parks in this directory. (default: that of the service)",
                valueName: "directory"
            )
        )
        var state: String?

        @concurrent func run() async {
            let process = AgentProcess(name: Program.name, metadataProvider: Program.metadataProvider) {
                Program.logHandler(label: $0, standard: $1)
            }
            await process.run {
                try await GraphAgent(
                    self.options,
                    address: self.address,
                    state: self.state ?? Program.serviceDirectory("STATE_DIRECTORY"),
                    in: process
                )
            }
        }
    }

    struct Check: AsyncParsableCommand {
        static var configuration: CommandConfiguration {
            .init(
                commandName: "check",
                abstract: "Check the settings, the graph and the plugins. The exit status is 78 if they are invalid."
            )
        }

        @OptionGroup var settings: SettingsOption<Program>

        @Flag(help: "Print each effective setting and its source.")
        var show = false

        @concurrent func run() async throws {
            try await ConfiguredEngine.check(
                agent: Program.name,
                path: self.settings.path,
                showsValues: self.show,
                essentialWorkers: Program.essentialWorkers ?? []
            ) {
                try await self.settings.makeEngine($0, logger: $1)
            }
        }
    }

    struct Catalog: ParsableCommand {
        static var configuration: CommandConfiguration {
            .init(commandName: "catalog", abstract: "Print the explanations of events for 'journalctl -x'.")
        }

        func run() { Terminal.write(JournalCatalog(program: Program.name).text) }
    }
}

// MARK: Options

struct SettingsOption<Program: Agent>: ParsableArguments, Sendable {
    @Option(
        help: ArgumentHelp(
            "The settings, a JSON file. (default: /etc/\(Program.name).json if it exists)",
            valueName: "file"
        )
    )
    var config: String?
    @Option(
        help: ArgumentHelp(
            "Load plugins from this directory. (default: \(Program.pluginDirectory ?? "none"))",
            valueName: "directory"
        )
    )
    var plugins: String?

    var path: String? { self.config ?? ["/etc/\(Program.name).json"].first { access($0, F_OK) == 0 } }

    func makeEngine(
        _ settings: LoadedSettings<Program.Settings>,
        state: String? = nil,
        logger: Logger,
        metrics: (any MetricsFactory)? = nil
    ) async throws -> ConfiguredEngine<Program.Settings> {
        if let problem = Program.engineConfiguration.problem {
            throw ConfigurationError("engineConfiguration: \(problem)")
        }
        let engine = Engine(configuration: Program.engineConfiguration, logger: logger, metrics: metrics)
        return try await ConfiguredEngine(
            engine,
            settings: settings,
            stateDirectory: state,
            linkedPlugins: Program.plugins,
            pluginDirectory: self.plugins ?? Program.pluginDirectory,
            logger: logger
        ) {
            try Program.graph($0)
        }
    }
}

struct RunOptions<Program: Agent>: ParsableArguments, Sendable {
    @OptionGroup var settings: SettingsOption<Program>

    @Option(
        help: ArgumentHelp(
            "Serve /metrics, /health and a page of the workers, without a log-in. The default host is 127.0.0.1.",
            valueName: "[host:]port"
        ),
        transform: { try HostAndPort(UInt16($0) == nil ? $0 : "127.0.0.1:\($0)") }
    )
    var listen: HostAndPort?
}

struct UnitOption<Program: Agent>: JournalUnit {
    static var program: String { Program.name }

    @Option(help: "Show only this unit, such as \(Program.name).service.")
    var unit: String?
}

struct SocketAddressOption<Program: Agent>: EngineAddress {
    typealias Unit = UnitOption<Program>

    @Option(
        help: ArgumentHelp(
            "The control socket. (default: that of the service, or one in a private directory)",
            valueName: "path"
        )
    )
    var socket: String?

    /// The directory of an agent that this user runs outside a service.
    private static var privateDirectory: String {
        "\(ProcessInfo.processInfo.environment["XDG_RUNTIME_DIR"] ?? "/tmp")/\(Program.name)-\(geteuid())"
    }

    /// Whether that directory exists, and no other user can access it.
    private static var hasPrivateDirectory: Bool {
        var status = stat()
        return lstat(Self.privateDirectory, &status) == 0 && status.st_uid == geteuid() && status.st_mode & 0o077 == 0
    }

    /// Reserves the socket for this process, and returns its path.
    func lock() async throws -> String {
        let (path, service) = (try self.socket ?? Self.makeDefaultPath(), "/run/\(Program.name)/engine.socket")
        // Do not run next to the service by mistake. Its directory exists only while it runs.
        if self.socket == nil, access("\(service).lock", W_OK) == 0 {
            try await ProcessLock.acquire("\(service).lock", for: service)
        }
        try? FileManager.default.createDirectory(
            at: URL(filePath: path).deletingLastPathComponent(),
            withIntermediateDirectories: true
        )
        try await ProcessLock.acquire("\(path).lock", for: path)
        return path
    }

    private static func makeDefaultPath() throws -> String {
        if let directory = Program.serviceDirectory("RUNTIME_DIRECTORY") { return "\(directory)/engine.socket" }
        mkdir(Self.privateDirectory, 0o700)
        guard Self.hasPrivateDirectory else {
            throw ConfigurationError("cannot create the private directory \(Self.privateDirectory): use --socket")
        }
        return "\(Self.privateDirectory)/engine.socket"
    }

    func call(_ method: String, _ parameters: [String: String]) async throws -> (result: [UInt8], address: String?) {
        let user = ProcessInfo.processInfo.environment["XDG_RUNTIME_DIR"].map { "\($0)/\(Program.name)" }
        let service = "/run/\(Program.name)"
        let directories = [service, user, Self.hasPrivateDirectory ? Self.privateDirectory : nil].compactMap(\.self)
        let directory = directories.first { access("\($0)/engine.socket", W_OK) == 0 } ?? service
        return (try await callEngine(at: self.socket ?? "\(directory)/engine.socket", method, parameters), nil)
    }
}

extension Agent {
    /// A directory that systemd names in an environment variable. Nil if this process has inherited the variable from another service.
    fileprivate static func serviceDirectory(_ variable: String) -> String? {
        ProcessInfo.processInfo.environment[variable]?.split(separator: ":").map(String.init).first {
            $0.contains("/\(Self.name)")
        }
    }
}
