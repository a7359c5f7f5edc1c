import ArgumentParser
import EngineAgent
import HoldfastCommandLine
import HoldfastWire

// The commands that start and stop the programs of a running stack. The engine keeps a stopped program parked.

struct ProgramOptions: ParsableArguments {
    @Argument(help: ArgumentHelp("The names of the programs.", valueName: "program"))
    var names: [String] = []

    @OptionGroup var outcome: OutcomeOptions<StackAddress>

    func requireName() throws {
        if self.names.isEmpty { throw ValidationError("name at least one program") }
    }

    /// Warns that a start does not apply the edits of a file.
    func warnAboutEdits() async throws {
        let report: PluginReport = try await self.outcome.address.response(.plugins, EngineRequest()).0.decoded()
        for file in report.loaded where file.needsRestart {
            Terminal.printError("warning: \(file.name) has changes that do not apply yet: run 'reload'")
        }
    }
}

struct StartPrograms: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "start",
        abstract: "Start stopped or manual programs, and wait until they are ready or done."
    )

    @OptionGroup var programs: ProgramOptions

    func validate() throws { try self.programs.requireName() }

    @concurrent func run() async throws {
        try await self.programs.warnAboutEdits()
        try await self.programs.outcome.change(self.programs.names, with: .resume, confirmation: "is starting")
    }
}

struct RestartPrograms: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restart",
        abstract: "Restart programs and those that need them."
    )

    @OptionGroup var programs: ProgramOptions

    func validate() throws { try self.programs.requireName() }

    @concurrent func run() async throws {
        try await self.programs.warnAboutEdits()
        try await self.programs.outcome.change(self.programs.names, with: .bounce, confirmation: "is restarting")
    }
}

struct StopPrograms: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stop",
        abstract: "Stop programs and those that need them. Without a name, stop the whole stack."
    )

    @OptionGroup var programs: ProgramOptions

    @concurrent func run() async throws {
        guard !self.programs.names.isEmpty else { return try await self.stopStack() }
        try await self.programs.outcome.change(self.programs.names, with: .park, confirmation: "is stopping")
    }

    private func stopStack() async throws {
        let outcome = self.programs.outcome
        // Request a report first, because this call fails with a suitable message if no agent runs.
        _ = try await outcome.progress()
        async let _: Void = {
            try await ContinuousClock().sleep(for: .seconds(3))
            let names = try await outcome.progress().manifolds.filter { $0.details?["pid"] != nil }.map(\.name)
            if !names.isEmpty { Terminal.printError("waiting for \(names.joined(separator: ", ")) to stop") }
        }()
        do {
            _ = try await outcome.address.call(AgentMethod.stop.rawValue, ["wait": outcome.waits ? "yes" : "no"])
        } catch { return try outcome.finish("\(error)", succeeded: false) }
        try outcome.finish(outcome.waits ? "the stack has stopped" : "the stack is stopping", succeeded: true)
    }
}
