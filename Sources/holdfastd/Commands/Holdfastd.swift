import ArgumentParser
import DependencyEngine
import DependencyEngineTools
import EngineAgent
import EnginePlugins
import FoundationEssentials
import Glibc
import HoldfastCProcess
import HoldfastCommandLine
import HoldfastController
import HoldfastUtilities
import Logging

@main
struct Holdfastd: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holdfastd",
        abstract: "A controller that manages leadership leases with Raft.",
        discussion: "The guides in /usr/share/doc/holdfast/docs/cluster describe the units, settings and alerts.",
        version: programVersion,
        subcommands: [
            RunCommand.self, CheckCommand.self, ReloadControllerCommand.self, HealthCommand.self, SecretCommand.self,
            CreateCommand.self, BootstrapCommand.self,
            RestoreCommand.self, AdoptCommand.self,
            SalvageCommand.self, ManifoldsCommand.self, PluginStampCommand.self,
        ]
    )

    static func main() async {
        if CommandLine.arguments.dropFirst().first == "run" {
            AgentProcess.prepareSignals()
        }
        AgentProcess.silenceDispatch()
        holdfast_handle_crashes()
        Self.exitIfSubcommandIsUnknown()
        await Self.main(nil)
    }
}

let configurationHelp: ArgumentHelp =
    "The controller's configuration, a JSON file. (default: only the variables HOLDFASTD_…)"

struct RunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Run a controller until SIGTERM or SIGINT."
    )

    @Option(help: configurationHelp)
    var config: String?

    @concurrent
    func run() async throws {
        await runController(configurationPath: self.config)
    }
}

struct CheckCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Check a configuration file and its plugins, for example before a reload.",
        discussion:
            "Exit status: 0 if everything is valid, 78 otherwise. This loads the plugins without starting their workers, so run it as the controller's user."
    )

    @Option(help: configurationHelp)
    var config: String?

    @Flag(help: "Also verify the data directory, without changing it. The controller must be stopped.")
    var data = false

    @Flag(help: "Print each effective setting and its source.")
    var show = false

    @concurrent func run() async throws {
        try await ControllerAgent.check(agent: ControllerConfiguration.agent, path: self.config, showsValues: self.show)
        { settings, logger in
            try settings.value.checkIdentity()
            if self.data { print(try settings.value.checkData()) }
            return try await ControllerAgent(settings: settings, logger: logger)
        }
    }
}

/// `Scripts/plugin-sdk` calls this command.
struct PluginStampCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plugin-stamp",
        abstract: "Print the stamp that Swift plugins for this program must have.",
        shouldDisplay: false
    )

    func run() throws { print(try PluginHost.current().stamp.text) }
}

struct HealthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Check whether the controller on this host is ready. This needs no account.",
        discussion: "Exit status: 0 if the path /ready answers with 200, and 1 otherwise."
    )

    @Option(help: configurationHelp)
    var config: String?

    @concurrent func run() async throws {
        let problem = try await ControllerConfiguration.current(path: self.config).readinessProblem()
        print(problem ?? "ready")
        if problem != nil { throw ExitCode.failure }
    }
}

struct BootstrapCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bootstrap",
        abstract: "Create a new cluster of one, three or five controllers.",
        discussion: """
            Writes DIRECTORY/ID for each controller. Copy it to the controller's host and run 'holdfastd run --config
            DIRECTORY/ID/holdfastd.json' there. Administrators set HOLDFAST_CONFIG to DIRECTORY/client.json.
            Other clients, such as curl, must trust DIRECTORY/authority/ca.pem. Keep ca.key in a safe place.
            """
    )

    @OptionGroup var cluster: NewClusterOptions

    func run() throws { try self.cluster.write(from: nil) }
}

struct RestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Create a cluster with a new certificate authority (CA) from a backup.",
        discussion: """
            Writes the same files as 'holdfastd bootstrap'. The new cluster has the leases, pins and accounts of the backup, and \
            grants nothing until 'holdfast cluster open'. All clients need its "ca-certificate", and the administrator gets a new token.

            Because of its new CA, it cannot shut down the old controllers. If you have their secret, prefer 'holdfastd create --from'.
            """
    )

    @Argument(help: "The file from 'holdfast backup', 'holdfast cluster recover' or 'holdfastd salvage'.")
    var file: String

    @Flag(help: "Has no effect, because only 'holdfast cluster open' needs a confirmation.")
    var yes = false

    @OptionGroup var cluster: NewClusterOptions

    func run() throws {
        try self.cluster.write(from: self.file)
        Terminal.printError(
            "restored \(self.file) to \(self.cluster.directory). Start its controllers. Unless this is a test, run "
                + "'holdfast cluster open', and give all clients the new \"ca-certificate\""
        )
    }
}

struct SalvageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "salvage",
        abstract: "Write a backup from what a damaged data directory still contains.",
        discussion: """
            Use this if no intact controller is left, and restore the backup. The directory is not changed. If a \
            majority is intact, see 'Replace a lost disk' in maintenance.md instead. If a minority is, use 'holdfast cluster recover'.
            """
    )

    @Argument(help: "The backup to write. It must not exist yet.", transform: fileToWrite)
    var file: String

    @Option(help: configurationHelp)
    var config: String?

    func run() throws {
        umask(0o077)
        do { print(try ControllerConfiguration.current(path: self.config).salvageData(to: self.file)) } catch {
            Terminal.printError("\(error)")
            throw ExitCode(1)
        }
    }
}

struct AdoptCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "adopt",
        abstract: "Accept a data directory that was moved while its controller was stopped.",
        discussion: """
            Use this only if the controller has not run since the directory was copied, and delete the original. With an older copy, \
            such as a backup, a lease can get two holders: see 'Replace a lost disk' in maintenance.md instead.
            """
    )

    @Option(help: configurationHelp)
    var config: String?

    func run() throws {
        do { try ControllerConfiguration.current(path: self.config).adoptDataDirectory() } catch {
            Terminal.printError("\(error)")
            throw ExitCode(1)
        }
        print("adopted the directory. The other controllers still reject it if they know that it is outdated")
    }
}

struct NewClusterOptions: ParsableArguments {
    @Option(help: "The directory to write to. It must not contain another cluster.")
    var directory: String

    @Option(
        name: .customLong("controller"),
        help: ArgumentHelp(
            "The id (1, 2 …) and address of a controller. Repeat for each.",
            discussion: "The other controllers connect to PORT + 100. For another address, append ,HOST:PORT.",
            valueName: "ID=HOST:PORT"
        )
    )
    var controllers: [ControllerArgument]

    @Flag(help: "Allow 'holdfast engine fail' on these controllers. For tests and drills only.")
    var faultInjection = false

    @OptionGroup var tokens: TokenOptions

    func write(from backup: String?) throws {
        umask(0o077)
        var bootstrap = Bootstrap(
            directory: URL(filePath: self.directory).standardizedFileURL.path,
            controllers: self.controllers.map(\.controller),
            faultInjection: self.faultInjection,
            tokensAbove: self.tokens.tokensAbove
        )
        do {
            bootstrap.backup = try backup.map(Backup.init(path:))
            if try bootstrap.isWritten() {
                Terminal.printError("unchanged: \(self.directory) already contains this cluster")
            } else {
                try bootstrap.write()
            }
        } catch {
            Terminal.printError("\(error)")
            throw ExitCode(1)
        }
        print("export HOLDFAST_CONFIG=\(bootstrap.clientFile.quotedForShell)")
    }
}

/// An argument of the form `ID=HOST:PORT`, optionally followed by a comma and the address for other controllers.
struct ControllerArgument: ExpressibleByArgument {
    var controller: ClusterController

    init?(argument: String) {
        let parts = argument.split(separator: "=", maxSplits: 1)
        guard parts.count == 2, let id = UInt64(parts[0]), id > 0 else { return nil }
        self.controller = ClusterController(id: id, addresses: parts[1])
    }
}

struct ManifoldsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "manifolds",
        abstract: "Print the graph of all workers without starting them.",
        discussion: "With --config, the graph includes plugins. They are loaded, which runs their entry points."
    )

    private static let formats = GraphFormat.allCases.map(\.rawValue).joined(separator: ", ")

    @Option(help: ArgumentHelp("The format of the graph.", valueName: formats))
    var format = "mermaid"

    @Option(help: "The controller's configuration, for its plugins.")
    var config: String?

    @concurrent
    func run() async throws {
        guard let format = GraphFormat(rawValue: self.format) else {
            throw ValidationError("--format must be one of \(Self.formats)")
        }
        do {
            let settings = try ControllerConfiguration.load(path: self.config)
            let logger = Logger(label: "holdfastd") { StreamLogHandler.standardError(label: $0) }
            print(try await ControllerAgent(settings: settings, logger: logger).control.engine.graph(format))
        } catch let error as ConfigurationError {
            Terminal.printError(error.description)
            throw ExitCode(EX_CONFIG)
        }
    }
}
