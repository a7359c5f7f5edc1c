import ArgumentParser
import FoundationEssentials
import HoldfastLoadReport
import Logging

/// `benchmarks juju` repeats Juju's published experiments and writes their results as JSON.
struct JujuCommand: AsyncParsableCommand {
    /// One row of the table that `Benchmarks/Scripts/load-report` writes.
    private struct Experiment: Encodable {
        var name: String
        var title: String
        var juju: String
        /// A description of what happened. Empty if `results` already shows the outcome.
        var outcome = ""
        /// The result of each `leaseclaimer` process that generated load in this experiment. All these processes end at
        /// the same time.
        var results: [LoadResult] = []
    }

    static let configuration = CommandConfiguration(
        commandName: "juju",
        abstract: "Repeat Juju's published experiments on this machine.",
        discussion: """
            Each experiment runs on a new cluster of three controllers. Benchmarks/Scripts/load-report writes a page from the results.
            """
    )

    @Option(help: "The duration of each step of leaderships, in seconds. Juju's authors used 300.")
    var stepSeconds = 45

    @Option(help: "How followers forward operations to the leader.")
    var transport = ClusterSettings.Transport.api

    @Flag(help: "Use a tenth of the load and less time, to test the experiments themselves.")
    var quick = false

    @Option(help: "Run only this experiment. Can be repeated. The names are \(Self.names.joined(separator: ", ")).")
    var only: [String] = []

    @Option(name: .shortAndLong, help: "The JSON file to write.")
    var output = "run/juju/experiments.json"

    private static let experiments =
        JujuExperiment.allCases.map { Experiment(name: $0.rawValue, title: $0.title, juju: $0.resultOfJuju) } + [
            Experiment(
                name: "library",
                title: "60,000 leases, 180,000 contenders",
                juju:
                    "Pubsub failed more and more often. The API transport rejected operations, and became much slower."
            ),
            Experiment(name: "overload", title: "Overload and recovery", juju: "Release 2.9.18 recovered completely."),
            Experiment(
                name: "restart",
                title: "Rolling restart of a large installation",
                juju: "Ran at this size in production."
            ),
            Experiment(name: "models", title: "Many models", juju: "No published result."),
        ]
    private static let names = experiments.map(\.name)

    func validate() throws {
        guard (5...3_600).contains(self.stepSeconds) else { throw ValidationError("--step-seconds must be 5 to 3600") }
        guard self.only.allSatisfy(Self.names.contains) else {
            throw ValidationError("--only must be one of \(Self.names)")
        }
    }

    @concurrent
    func run() async throws {
        LoggingSystem.bootstrap { _ in SwiftLogNoOpLogHandler() }
        var experiments = Self.experiments.filter { self.only.isEmpty || self.only.contains($0.name) }
        try await ChildProcesses.with { children in
            for index in experiments.indices {
                print("\(experiments[index].title) …")
                if self.quick { experiments[index].title += " (with a tenth of the load)" }
                do { try await self.run(&experiments[index], children) } catch {
                    print("  \(error)")
                    // The script load-report recognizes a failed run by the first words of this text.
                    experiments[index].outcome = "The experiment failed: \(error)"
                    await children.killAll()
                }
            }
        }
        try JSONEncoder().encode(experiments).write(creatingDirectoryOf: self.output)
    }

    private func run(_ experiment: inout Experiment, _ children: ChildProcesses) async throws {
        let divisor = self.quick ? 10 : 1
        let installation = JujuInstallation(children: children, transport: self.transport, divisor: divisor)
        if let units = JujuExperiment(rawValue: experiment.name) {
            let settings = ClusterSettings(transport: self.transport, isDetached: true)
            experiment.results = try await LocalCluster.with(children, settings) {
                try await units.run(stepSeconds: self.quick ? 8 : self.stepSeconds, divisor: divisor, on: $0, children)
            }
            return
        }
        switch experiment.name {
        case "library": experiment.results = [try await self.runLibrary(children)]
        case "overload":
            let overload = Overload(children: children, transport: self.transport, isQuick: self.quick)
            experiment.outcome = try await overload.measure(label: experiment.name).summary
        case "restart": experiment.outcome = try await installation.rollingRestart()
        default: experiment.outcome = try await installation.manyModels()
        }
    }

    private func runLibrary(_ children: ChildProcesses) async throws -> LoadResult {
        let size = self.quick ? "--leases 6000 --ramp-up 18s --for 40s" : "--leases 60000 --ramp-up 3m --for 5m"
        let settings = ClusterSettings(transport: self.transport, isDetached: true, hasDefaultQuotas: true)
        return try await LocalCluster.with(children, settings) { cluster in
            var arguments = "--contenders 3 --claim-time 30s \(size)".split(separator: " ").map(String.init)
            for number in 1...12 { arguments += ["--config", try await cluster.addUser("team-\(number)")] }
            return try await LoadProcess(arguments, on: cluster, children).result()
        }
    }
}

extension ClusterSettings.Transport: ExpressibleByArgument {}

extension OverloadResult {
    fileprivate var summary: String {
        let recovery =
            self.recoverySeconds.map { "recovered \(Self.text($0)) s after the overload" } ?? "did not recover"
        return """
            The load was \(Self.text(self.factor)) times the estimated capacity. The cluster lost \
            \(self.result.lost) leases, and \(recovery).
            """
    }

    private static func text(_ value: Double) -> String {
        value.magnitude >= 100 ? "\(Int(value.rounded()))" : "\((value * 10).rounded() / 10)"
    }
}
