import ArgumentParser
import Logging

/// `benchmarks` measures the figures in `docs/cluster/numbers.md`.
@main
struct BenchmarksCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "benchmarks",
        abstract: "Measure the engine and clusters on this machine.",
        subcommands: [MeasureCommand.self, JujuCommand.self],
        defaultSubcommand: MeasureCommand.self
    )
}

struct BenchmarkError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

struct MeasureCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "measure",
        abstract: "Measure single figures.",
        discussion: """
            Prints a line for each figure: its name, unit, median and range, and the number of runs. With ten or more runs, it adds \
            the 95 % confidence interval of the median. Also writes the figures to \
            run/bench.json. These parts take minutes, so they are measured only if --only names them: \
            \(BenchmarkPart.allCases.filter(\.takesMinutes).map(\.rawValue).joined(separator: ", ")).

            A part that needs a cluster starts its own. docs/cluster/numbers.md has the main figures.
            """
    )

    @Option(help: "Measure only these parts, separated by commas: \(BenchmarkPart.names).")
    var only: BenchmarkParts?

    @Option(help: "How often to measure each figure.")
    var runs = 5

    @Option(help: .private)
    var probeEngineMemory: EngineBenchmark.Kind?

    func validate() throws {
        guard (1...100).contains(self.runs) else { throw ValidationError("--runs must be 1 to 100") }
    }

    @concurrent
    func run() async throws {
        LoggingSystem.bootstrap { _ in SwiftLogNoOpLogHandler() }
        if let kind = self.probeEngineMemory {
            print(try await EngineBenchmark.residentBytesPerManifold(kind))
            return
        }
        #if DEBUG
            print("This is a debug build, so the figures are meaningless.")
        #endif
        try await ChildProcesses.with { children in
            var figures: [Figure] = []
            for part in self.only?.parts ?? BenchmarkPart.allCases.filter({ !$0.takesMinutes }) {
                try await part.measure(runs: self.runs, children) { measured in
                    for figure in measured { print(figure.line) }
                    figures += measured
                }
            }
            try figures.write(to: "run/bench.json")
        }
    }
}

/// The benchmarks, in their default order. Those that take minutes run only if `--only` selects them.
enum BenchmarkPart: String, Sendable, CaseIterable {
    case engine, failover, overload, peers

    static var names: String { Self.allCases.map(\.rawValue).joined(separator: ", ") }

    var takesMinutes: Bool { [.overload, .peers].contains(self) }

    /// Reports figures as soon as they are complete, so that a later failure does not lose them.
    func measure(runs: Int, _ children: ChildProcesses, report: ([Figure]) -> Void) async throws {
        switch self {
        case .engine:
            report(try await EngineBenchmark(runs: runs).measure())
            report(try await EngineMemory(runs: runs, children: children).measure())
        case .failover:
            report(try await FailoverBenchmark(runs: 20, children: children).measure())
            report(try await FrozenLeaderBenchmark(runs: 12, children: children).measure())
        case .peers: try await PeerBenchmark(runs: runs, children: children).measure(report: report)
        case .overload: report(try await OverloadBenchmark(children: children).measure())
        }
    }
}

struct BenchmarkParts: ExpressibleByArgument {
    var parts: [BenchmarkPart]

    init?(argument: String) {
        let names = argument.split(separator: ",")
        self.parts = names.compactMap { BenchmarkPart(rawValue: String($0)) }
        guard !names.isEmpty, self.parts.count == names.count else { return nil }
    }
}

extension EngineBenchmark.Kind: ExpressibleByArgument {}
