import ArgumentParser
import CoreMetrics
import DependencyEngine
import EnginePlugins
import FoundationEssentials
import Glibc
import HoldfastAgentCommands
import HoldfastCommandLineSupport
import HoldfastUtilities
import Logging

/// The command line of an `Agent`.
struct AgentCommand<Program: Agent>: AsyncParsableCommand {
    typealias Address = SocketAddressOption<Program>

    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: Program.name,
            abstract: Program.runsStack
                ? "Run programs in the order of their dependencies, and keep them running." : "",
            version: Program.version,
            subcommands: [
                Run.self, AgentStatusCommand<Address>.self, StartCommand<Address>.self, StopCommand<Address>.self,
                RestartCommand<Address>.self,
                ReloadCommand<Address>.self, EngineWhy<Address>.self, LogsCommand<LogsOption<Program>>.self,
                Check.self, UnitCommand<Program>.self, Catalog.self, PluginStampCommand.self,
                EngineCommand<Address>.self,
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
        @Argument(
            help: ArgumentHelp(
                "Run only these programs, and what they need.",
                valueName: "name",
                visibility: Program.runsStack ? .default : .private
            )
        )
        var selection: [String] = []

        func validate() throws {
            if !Program.runsStack, let first = self.selection.first {
                throw ValidationError("Unexpected argument '\(first)'")
            }
        }

        @concurrent func run() async {
            let process = AgentProcess(name: Program.name, metadataProvider: Program.metadataProvider) {
                Program.logHandler(label: $0, standard: $1)
            }
            await process.run {
                try await GraphAgent(
                    self.options,
                    address: self.address,
                    selection: self.selection,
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
    @Option(
        name: .shortAndLong,
        help: ArgumentHelp(
            "The stack. (default: holdfast.yaml in the current folder, or else the plugins)",
            valueName: "file",
            visibility: Program.runsStack ? .default : .private
        )
    )
    var file: String?

    func validate() throws {
        guard self.file != nil else { return }
        guard Program.runsStack else { throw ValidationError("--file works only with holdfast-agent: use --plugins") }
        guard self.plugins == nil else { throw ValidationError("use either --file or --plugins") }
    }

    /// The file that contains the whole stack. Nil if the agent reads a directory instead.
    var stackFile: URL? {
        let isInFolder =
            Program.runsStack && self.plugins == nil && access(ProgramFiles.stackName, F_OK) == 0
            && !Program.isServiceFolder(".")
        return (self.file ?? (isInFolder ? ProgramFiles.stackName : nil)).map { URL(filePath: $0).absoluteURL }
    }

    private var directory: String? { self.stackFile?.deletingLastPathComponent().path ?? self.plugins }

    /// The folder that identifies the stack. Nil for the service's own.
    var stackFolder: String? {
        guard Program.runsStack, let directory = self.directory, !Program.isServiceFolder(directory) else { return nil }
        return realPath(of: directory)
    }

    var path: String? { self.config ?? ["/etc/\(Program.name).json"].first { access($0, F_OK) == 0 } }

    func makeEngine(
        _ settings: LoadedSettings<Program.Settings>,
        selection: [String] = [],
        state: String? = nil,
        logger: Logger,
        metrics: (any MetricsFactory)? = nil
    ) async throws -> ConfiguredEngine<Program.Settings> {
        if let problem = Program.engineConfiguration.problem {
            throw ConfigurationError("engineConfiguration: \(problem)")
        }
        if Program.runsStack, self.directory == nil, Program.serviceDirectory("RUNTIME_DIRECTORY") == nil {
            if let folder = Program.nearestStack, access("\(folder)/\(ProgramFiles.stackName)", F_OK) == 0 {
                throw ConfigurationError("the nearest stack is in \(folder): run this command there")
            }
            if access(Program.pluginDirectory ?? "", F_OK) != 0 {
                throw ConfigurationError(
                    "this folder has no \(ProgramFiles.stackName): create it with a line such as 'web: ./server', or name another file, as in --file Procfile"
                )
            }
        }
        let engine = Engine(configuration: Program.engineConfiguration, logger: logger, metrics: metrics)
        return try await ConfiguredEngine(
            engine,
            settings: settings,
            stateDirectory: state,
            linkedPlugins: Program.plugins,
            pluginDirectory: self.directory ?? Program.pluginDirectory,
            stack: Program.runsStack ? Stack(file: self.stackFile?.lastPathComponent, selection: selection) : nil,
            protectsDeclarations: false,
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
