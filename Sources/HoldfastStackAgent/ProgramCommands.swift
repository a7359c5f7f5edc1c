import ArgumentParser
import EngineAgent
import HoldfastCommandLine
import HoldfastWire

// The commands that start and stop the programs of a running stack. The engine keeps a stopped program parked.

struct StartPrograms: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "start",
        abstract: "Start stopped or manual programs, or run scheduled jobs now, and wait for the result."
    )

    @OptionGroup var programs: ChangeOptions<StackAddress>

    func validate() throws { try self.programs.requireName() }

    @concurrent func run() async throws {
        try await self.programs.change(with: .resume, confirmation: "is starting")
    }
}

struct RestartPrograms: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restart",
        abstract: "Restart programs and those that need them."
    )

    @OptionGroup var programs: ChangeOptions<StackAddress>

    func validate() throws { try self.programs.requireName() }

    @concurrent func run() async throws {
        try await self.programs.change(with: .bounce, confirmation: "is restarting")
    }
}

struct StopPrograms: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stop",
        abstract: "Stop programs and those that need them. Without a name, stop the whole stack."
    )

    @OptionGroup var programs: ChangeOptions<StackAddress>

    @concurrent func run() async throws {
        guard !self.programs.names.isEmpty else { return try await self.programs.outcome.request(.stop) }
        try await self.programs.change(with: .park, confirmation: "is stopping")
    }
}
