import ArgumentParser
import DependencyEngine
import EngineAgent
import FoundationEssentials
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastSystemd
import HoldfastUtilities

// The commands that read the stack's files. They need no running agent.

struct RunStack: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Run the stack until Ctrl-C or SIGTERM."
    )

    @OptionGroup var files: StackOptions
    @OptionGroup var listen: ListenOption
    @OptionGroup var shutdown: ShutdownOption
    @OptionGroup var address: StackAddress
    @OptionGroup var state: StateOption
    @OptionGroup var selection: SelectionArgument<StackUnit>

    @concurrent func run() async {
        let fields = self.files.location.map { [StackUnit.folderKey: $0.folder] } ?? [:]
        let process = AgentProcess(name: HoldfastAgent.name, wording: StackWording(), journalFields: fields)
        await process.run { try await RunningStack(self, in: process) }
    }
}

struct CheckStack: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Check the stack without running it. The exit status is 78 if it is invalid."
    )

    @OptionGroup var files: StackOptions
    @Flag(help: ArgumentHelp("Print each effective setting and its source.", visibility: .hidden))
    var show = false

    @concurrent func run() async throws {
        try await ConfiguredEngine.check(
            agent: HoldfastAgent.name,
            path: StackOptions.settingsFile,
            showsValues: self.show
        ) {
            let source = try self.files.source()
            // The unit runs this command at each reload, and the journal would show the line as a warning.
            if !StackOptions.isService {
                Terminal.write("stack \(source.path.escapedForTerminal)\n", toStandardError: true)
            }
            return try await Stack(logger: $1).load(source, settings: $0, logger: $1)
        }
    }
}

struct PrintUnit: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unit",
        abstract: "Print a hardened systemd unit that runs the stack with these options."
    )

    @OptionGroup var files: StackOptions
    @OptionGroup var listen: ListenOption
    @OptionGroup var shutdown: ShutdownOption
    @OptionGroup var unit: UnitOptions
    @OptionGroup(visibility: .hidden) var credentials: CredentialOptions

    func run() throws {
        if self.unit.hasTemporaryUser {
            Terminal.printError(
                "this unit has a temporary user and a sandbox. If programs have the key \"user\", add --user root --no-sandbox"
            )
        }
        if self.unit.runsAsRoot, let file = self.files.stackFile {
            do {
                _ = try PluginFile(file.lastPathComponent, in: .init(path: file.deletingLastPathComponent().path))
            } catch { Terminal.printError("warning: the unit will not start, because \(file.path) \(error.problem)") }
        }
        try self.unit.print(
            agent: HoldfastAgent.name,
            paths: [("--plugins", self.files.plugins), ("--file", self.files.stackFile?.path)],
            listen: self.listen,
            shutdown: self.shutdown,
            credentials: self.credentials,
            isOneOfSeveral: self.files.location != nil,
            takesOptions: self.files.location == nil
        )
    }
}

struct PrintCatalog: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "catalog",
        abstract: "Print the explanations of events for 'journalctl -x'.",
        shouldDisplay: false
    )

    func run() { Terminal.write(JournalCatalog(program: HoldfastAgent.name, wording: StackWording()).text) }
}
