import ArgumentParser
import Glibc
import HoldfastConsensus
import HoldfastSimulator

@main
struct SimulateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holdfast-simulate",
        abstract: "Runs whole clusters in virtual time with random faults, and checks every guarantee after every step."
    )

    @Option(help: "How many seeds to run.")
    var seeds: UInt64 = 300
    @Option(help: "The first seed.")
    var first: UInt64 = 1
    @Option(help: "Run only this seed.")
    var seed: UInt64?
    @Option(help: "The length of each run in virtual seconds, at least 12.")
    var virtualSeconds = 60
    @Option(help: "The cluster size: 1, 3 or 5. By default, the seed chooses it.")
    var controllers: Int?
    @Option(
        name: .customLong("guards-off"),
        help: "Turn off some workarounds for bugs in libraft, separated by commas: \(WorkaroundList.allNames)."
    )
    var workaroundsOff: WorkaroundList?
    @Option(help: "Inject a deliberate fault, to show that the checks detect it.")
    var sabotage: Sabotage?
    @Option(help: "How many seeds to run at the same time.")
    var jobs = 2
    @Flag(help: "Run without random faults.")
    var calm = false
    @Option(help: "Add this many milliseconds to each write to a disk.")
    var writeDelay: UInt16 = 0
    @Option(help: "Add this many milliseconds to each message of Raft.")
    var linkDelay: UInt16 = 0
    @Flag(
        help:
            "Also run programs that use the client library. They freeze, lose their controller, and are cancelled or killed."
    )
    var programs = false
    @Flag(help: "Also add and remove controllers, lose disks, and take backups.")
    var members = false
    @Flag(help: "Continue with the next seeds after a failure.")
    var keepGoing = false

    func validate() throws {
        guard self.virtualSeconds >= 12 else { throw ValidationError("--virtual-seconds must be at least 12") }
        guard !self.members || !self.programs else { throw ValidationError("use either --members or --programs") }
        guard self.seeds > 0 else { throw ValidationError("--seeds must be at least 1") }
        guard (1...64).contains(self.jobs) else { throw ValidationError("--jobs must be between 1 and 64") }
        guard self.controllers.map({ [1, 3, 5].contains($0) }) ?? true else {
            throw ValidationError("--controllers must be 1, 3 or 5")
        }
    }

    func run() async throws {
        CrashReport.install()
        let range = self.seed.map { $0...$0 } ?? self.first...(self.first + self.seeds - 1)
        let clock = ContinuousClock()
        let start = clock.now
        var summary = Summary(expected: range.count)
        await withTaskGroup(of: SimulationReport.self) { group in
            var next = range.lowerBound
            func startNext() {
                let options = self.options(next)
                group.addTask { CrashReport.running(options.seed) { Simulation.run(options) } }
                next += 1
            }
            for _ in 0..<min(self.jobs, range.count) { startNext() }
            for await report in group {
                summary.add(report, command: self.command(repeating: report), elapsed: start.duration(to: clock.now))
                if next <= range.upperBound, self.keepGoing || summary.failures == 0 { startNext() }
            }
        }
        summary.finish(elapsed: start.duration(to: clock.now))
        if summary.failures > 0 { throw ExitCode(1) }
    }

    private func options(_ seed: UInt64) -> SimulationOptions {
        var options = SimulationOptions(
            seed: seed,
            controllers: self.controllers,
            virtualSeconds: self.virtualSeconds,
            workarounds: LibraftWorkarounds.all.subtracting(self.workaroundsOff?.workarounds ?? []),
            sabotage: self.sabotage,
            isCalm: self.calm,
            runsPrograms: self.programs
        )
        options.changesMembers = self.members
        options.slowness = Slowness(write: UInt64(self.writeDelay), link: UInt64(self.linkDelay))
        return options
    }

    /// Returns the command line that repeats the run of this report.
    private func command(repeating report: SimulationReport) -> String {
        var command =
            "swift run -c release holdfast-simulate --seed \(report.seed) --virtual-seconds \(self.virtualSeconds)"
        if let controllers { command += " --controllers \(controllers)" }
        if let workaroundsOff { command += " --guards-off \(workaroundsOff.argument)" }
        if let sabotage { command += " --sabotage \(sabotage.rawValue)" }
        if self.calm { command += " --calm" }
        if self.writeDelay > 0 { command += " --write-delay \(self.writeDelay)" }
        if self.linkDelay > 0 { command += " --link-delay \(self.linkDelay)" }
        if self.programs { command += " --programs" }
        if self.members { command += " --members" }
        return command
    }
}

extension Sabotage: ExpressibleByArgument {}

/// The value of `--guards-off`: names of workarounds for bugs in libraft (see `LibraftWorkarounds`), separated by
/// commas.
struct WorkaroundList: ExpressibleByArgument {
    let argument: String
    private(set) var workarounds: LibraftWorkarounds = []

    static var allNames: String { LibraftWorkarounds.names.joined(separator: ", ") }

    init?(argument: String) {
        self.argument = argument
        for name in argument.split(separator: ",") {
            guard let bit = LibraftWorkarounds.names.firstIndex(of: String(name)) else { return nil }
            self.workarounds.insert(LibraftWorkarounds(rawValue: 1 << UInt16(bit)))
        }
    }
}

/// Counts and prints the results of the runs.
private struct Summary {
    private let expected: Int
    private var finished = 0
    private(set) var failures = 0
    private var totals = SimulationTotals()
    private var runsBySize: [Int: Int] = [:]
    private var printedTenths = 0

    init(expected: Int) { self.expected = expected }

    /// Adds the result of a run. If the run has found a violation, prints it and the command that repeats the run.
    mutating func add(_ report: SimulationReport, command: String, elapsed: Duration) {
        self.finished += 1
        self.totals += report.totals
        if self.expected == 1 { print("fingerprint \(String(report.fingerprint, radix: 16))") }
        self.runsBySize[report.controllers, default: 0] += 1
        if let violation = report.violation {
            self.failures += 1
            print("seed \(report.seed), \(report.controllers) controllers, at \(report.endedAt) ms: \(violation)")
            print("    repeat: \(command)")
        }
        let tenths = self.finished * 10 / self.expected
        if self.expected >= 20, tenths > self.printedTenths {
            self.printedTenths = tenths
            print("\(self.finished) of \(self.expected) seeds, \(elapsed.components.seconds) s")
        }
        // Write the printed lines now. They would be lost if a later run crashes the process.
        fflush(nil)
    }

    func finish(elapsed: Duration) {
        let sizes = self.runsBySize.sorted { $0.key < $1.key }.map { "\($0.value) of \($0.key)" }
        print("clusters: \(sizes.joined(separator: ", ")) controllers")
        print(SimulationTotals.Counter.allCases.map { "\($0.rawValue) \(self.totals[$0])" }.joined(separator: ", "))
        let seconds = elapsed.components.seconds
        print(
            self.failures == 0
                ? "\(self.finished) seeds in \(seconds) s, no violation"
                : "\(self.failures) of \(self.finished) seeds FAILED, in \(seconds) s"
        )
    }
}
