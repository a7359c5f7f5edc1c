import ArgumentParser
import CoreMetrics
import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastAgentCommands
import HoldfastCAgent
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
            discussion: Program.runsStack
                ? "Declare the programs in holdfast.yaml, as in 'web: ./server'. The guide is /usr/share/doc/holdfast-agent/docs/agents/holdfast-agent.md."
                : "",
            version: Program.version,
            subcommands: [
                Run.self, AgentStatusCommand<Address>.self, StartCommand<Address>.self, StopCommand<Address>.self,
                RestartCommand<Address>.self,
                ReloadCommand<Address>.self, WhyCommand<Address>.self, LogsCommand<LogsOption<Program>>.self,
                Check.self, UnitCommand<Program>.self, Catalog.self,
                EngineCommand<Address>.self,
            ],
            defaultSubcommand: Run.self
        )
    }

    struct Run: AsyncParsableCommand {
        static var configuration: CommandConfiguration {
            .init(
                commandName: "run",
                abstract: Program.runsStack
                    ? "Run the stack until Ctrl-C or SIGTERM."
                    : "Run the workers until SIGTERM or SIGINT. SIGHUP reloads the settings."
            )
        }

        @OptionGroup var options: RunOptions<Program>
        @OptionGroup var address: SocketAddressOption<Program>
        @Option(
            help: ArgumentHelp(
                "Remember crashes and parks in this directory. (default: that of the service)",
                valueName: "directory",
                visibility: Program.advancedVisibility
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
            let process = AgentProcess(
                name: Program.name,
                runsStack: Program.runsStack,
                metadataProvider: Program.metadataProvider
            ) {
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
                abstract: Program.runsStack
                    ? "Check the stack without running it. The exit status is 78 if it is invalid."
                    : "Check the settings, the graph and the plugins. The exit status is 78 if they are invalid."
            )
        }

        @OptionGroup var settings: SettingsOption<Program>

        @Flag(
            help: ArgumentHelp("Print each effective setting and its source.", visibility: Program.advancedVisibility)
        )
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
            .init(
                commandName: "catalog",
                abstract: "Print the explanations of events for 'journalctl -x'.",
                shouldDisplay: !Program.runsStack
            )
        }

        func run() { Terminal.write(JournalCatalog(program: Program.name, runsStack: Program.runsStack).text) }
    }
}

// MARK: Options

extension Agent {
    /// The visibility of advanced options in the help. Users of `holdfast-agent` rarely need them, so that program
    /// shows them only with `--help-hidden`.
    static var advancedVisibility: ArgumentVisibility { Self.runsStack ? .hidden : .default }
}

/// Makes a path absolute without resolving symbolic links. If the user has entered the working directory through a
/// symbolic link, such as a link named `current`, the result still contains that link.
private func absolutePath(_ path: String) -> String {
    guard !path.hasPrefix("/") else { return path }
    let real = FileManager.default.currentDirectoryPath
    let given = ProcessInfo.processInfo.environment["PWD"].flatMap {
        $0.hasPrefix("/") && realPath(of: $0) == real ? $0 : nil
    }
    let folder = given ?? real
    return path == "." ? folder : "\(folder == "/" ? "" : folder)/\(path)"
}

struct SettingsOption<Program: Agent>: ParsableArguments, Sendable {
    @Option(
        help: ArgumentHelp(
            "The settings, a JSON file. (default: /etc/\(Program.name).json if it exists)",
            valueName: "file",
            visibility: Program.advancedVisibility
        )
    )
    var config: String?
    @Option(
        help: ArgumentHelp(
            "Run the programs that the files in this directory declare. (default: \(Program.pluginDirectory ?? "none"))",
            valueName: "directory",
            visibility: Program.advancedVisibility
        )
    )
    var plugins: String?
    @Option(
        name: .shortAndLong,
        help: ArgumentHelp(
            "The stack. (default: holdfast.yaml in the current folder, or else the files in \(Program.pluginDirectory ?? ""))",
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

    /// The single file that declares all programs. Nil if the agent reads a directory instead.
    var stackFile: URL? {
        let isInFolder =
            Program.runsStack && self.plugins == nil && access(ProgramFiles.stackName, F_OK) == 0
            && !Program.isServiceFolder(".")
        return (self.file ?? (isInFolder ? ProgramFiles.stackName : nil)).map { URL(filePath: absolutePath($0)) }
    }

    private var directory: String? {
        self.stackFile?.deletingLastPathComponent().path ?? self.plugins.map(absolutePath)
    }

    /// Where the agent's programs are declared. Nil if the agent is not a `StackAgent`, or if it reads the folder of
    /// the systemd service.
    var stackLocation: StackLocation? {
        guard Program.runsStack, let directory = self.directory, !Program.isServiceFolder(directory) else { return nil }
        return realPath(of: directory).map {
            StackLocation(folder: $0, file: self.stackFile?.path ?? "\(directory)/\(ProgramFiles.stackName)")
        }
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
        var configuration = Program.engineConfiguration
        configuration.speaksOfPrograms = Program.runsStack
        configuration.endsContainer = holdfast_began_as_process_1()
        let engine = Engine(configuration: configuration, logger: logger, metrics: metrics)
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
            "Serve /metrics, /health and a page of the \(Program.runsStack ? "programs" : "workers"), without a log-in. The default host is 127.0.0.1.",
            valueName: "[host:]port"
        ),
        transform: { try HostAndPort(UInt16($0) == nil ? $0 : "127.0.0.1:\($0)") }
    )
    var listen: HostAndPort?
}

struct UnitOption<Program: Agent>: JournalUnit {
    static var program: String { Program.name }
    static var runsStack: Bool { Program.runsStack }

    @Option(help: "Show only this unit, such as \(Program.name).service.")
    var unit: String?
}
