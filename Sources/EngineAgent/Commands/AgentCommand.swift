import ArgumentParser
import DependencyEngine
import HoldfastCommandLine
import HoldfastUtilities

/// The command line of an `Agent`.
struct AgentCommand<Program: Agent>: AsyncParsableCommand {
    typealias Address = SocketAddressOption<Program>

    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: Program.name,
            version: Program.version,
            subcommands: [
                Run.self, AgentStatusCommand<Address>.self, StartCommand<Address>.self, StopCommand<Address>.self,
                RestartCommand<Address>.self, ReloadCommand<Address>.self, WhyCommand<Address>.self,
                LogsCommand<LogsOption<Address>>.self, Check.self, Unit.self, Catalog.self,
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
        @OptionGroup var address: Address
        @OptionGroup var state: StateOption
        @OptionGroup var selection: SelectionArgument<UnitOption<Program>>

        /// `run` is the default command, so a misspelled command after an option would otherwise count as a name.
        func validate() throws {
            guard let name = self.selection.names.first, CommandLine.arguments.dropFirst().first != "run" else {
                return
            }
            throw ValidationError("put the command first, as in '\(Program.name) run \(name.quotedForShell)'")
        }

        @concurrent func run() async {
            let process = AgentProcess(name: Program.name, metadataProvider: Program.metadataProvider) {
                Program.logHandler(label: $0, standard: $1)
            }
            await process.run {
                let state = self.state.directory(of: Program.name)
                return try await GraphAgent(
                    self.options,
                    names: self.selection,
                    address: self.address,
                    state: state,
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

    struct Unit: ParsableCommand {
        static var configuration: CommandConfiguration {
            .init(
                commandName: "unit",
                abstract: "Print a hardened systemd unit that runs this program with these options."
            )
        }

        @OptionGroup var options: RunOptions<Program>
        @OptionGroup var unit: UnitOptions
        @OptionGroup var credentials: CredentialOptions

        func run() throws {
            try self.unit.print(
                agent: Program.name,
                paths: [("--config", self.options.settings.config.file), ("--plugins", self.options.settings.plugins)],
                listen: self.options.listen,
                shutdown: self.options.shutdown,
                credentials: self.credentials
            )
        }
    }

    struct Catalog: ParsableCommand {
        static var configuration: CommandConfiguration {
            .init(commandName: "catalog", abstract: "Print the explanations of events for 'journalctl -x'.")
        }

        func run() { Terminal.write(JournalCatalog(program: Program.name).text) }
    }
}
