import ArgumentParser
import FoundationEssentials
import HoldfastLoadReport
import Logging

/// `benchmarks juju` repeats Juju's published experiments and writes an HTML page about them.
struct JujuCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "juju",
        abstract: "Repeat Juju's published experiments on this machine, and write a page about them.",
        discussion: """
            Each experiment runs on a new cluster of three controllers, once with each lease transport. The results are also \
            written to run/juju/ as JSON.
            """
    )

    @Option(help: "The approximate duration of all experiments.")
    var minutes = 25.0

    @Flag(help: "Run for three minutes with a tenth of the load, to test the experiments themselves.")
    var quick = false
    @Flag(help: "Run only the experiments with many models, which take about eight more minutes.")
    var onlyModels = false

    @Option(name: .shortAndLong, help: "The HTML file to write.")
    var output = "docs/cluster/juju-experiments.html"

    func validate() throws {
        guard (2...1_000).contains(self.minutes) else { throw ValidationError("--minutes must be 2 to 1000") }
    }

    @concurrent
    func run() async throws {
        LoggingSystem.bootstrap { _ in SwiftLogNoOpLogHandler() }
        var page = Page(
            "Juju's lease experiments on Holdfast",
            lead: """
                Three controllers and the load ran on one machine, with TLS and durable writes. Each run used a new cluster. \
                There are two ways to forward the operations of followers to the leader: api sends batches to the leader's API \
                server, and pubsub publishes them, as Juju did.\(self.quick ? " This is a quick test with a tenth of the load." : "") \
                Written by make bench-juju.
                """
        )
        try await ChildProcesses.with { children in
            for experiment in JujuExperiment.allCases where !self.onlyModels {
                page.sections.append(await self.run(experiment, children))
            }
            for overload in JujuOverload.allCases where !self.onlyModels {
                page.sections.append(await self.run(overload, children))
            }
            page.sections.append(await self.runInstallations(children))
            try Data(page.html.utf8).write(creatingDirectoryOf: self.output)
        }
        print("the page is \(self.output)")
    }

    /// How long one run of a `JujuExperiment` takes, in seconds. The total time is divided by the number of runs: two
    /// for each experiment, and six more, whose time is used for the `JujuOverload` tests.
    private var runSeconds: Int {
        let seconds = (self.quick ? 3 : self.minutes) * 60
        return max(Int(seconds / Double(2 * JujuExperiment.allCases.count + 6)), 8)
    }

    // MARK: Experiments

    private func run(_ experiment: JujuExperiment, _ children: ChildProcesses) async -> Page.Section {
        var blocks: [Page.Block] = [.text(experiment.text)]
        var results: [LoadResult] = []
        let arguments = experiment.arguments(seconds: self.runSeconds, isQuick: self.quick)
        for transport in ClusterSettings.Transport.allCases {
            let name = transport.rawValue
            let result = await self.attempt("\(experiment.title), \(name)", children) {
                try await LocalCluster.with(children, ClusterSettings(transport: transport)) { cluster in
                    try await LoadProcess(arguments, label: name, on: cluster, children).result()
                }
            }
            switch result {
            case .success(let result):
                let problems = result.verdict.problems.joined(separator: " ")
                let verdict = result.verdict.isClean ? "no problems were found." : problems
                blocks.append(.verdict("\(name): \(verdict)", isGood: result.verdict.isClean))
                results.append(result)
                self.store(result, "\(experiment.rawValue)-\(name)")
            case .failure(let error): blocks.append(.verdict("\(name) failed: \(error)", isGood: false))
            }
        }
        if !results.isEmpty { blocks += [.table(results.countsTable), .charts(results)] }
        for result in results where !result.latencies.isEmpty {
            blocks += [.text("Latencies, \(result.label)"), .table(result.latenciesTable)]
        }
        return Page.Section(experiment.title, blocks)
    }

    private func run(_ overload: JujuOverload, _ children: ChildProcesses) async -> Page.Section {
        var blocks: [Page.Block] = [.text(overload.text)]
        var results: [LoadResult] = []
        for (name, run) in overload.runs(children, isQuick: self.quick) {
            let result = await self.attempt("\(overload.title), \(name)", children) {
                try await run.measure(label: name)
            }
            switch result {
            case .success(let result):
                blocks += [.text("\(name): \(result.summary)"), .table(result.table)]
                results.append(result.result)
                self.store(result.result, "storm-\(overload.rawValue)-\(name.filter(\.isLetter))")
            case .failure(let error): blocks.append(.verdict("\(name) failed: \(error)", isGood: false))
            }
        }
        if !results.isEmpty { blocks += [.table(results.countsTable), .charts(results)] }
        return Page.Section(overload.title, blocks)
    }

    private func runInstallations(_ children: ChildProcesses) async -> Page.Section {
        let installation = JujuInstallation(children: children, divisor: self.quick ? 10 : 1)
        let results = [
            await self.attempt("Juju's production installation", children) { try await installation.rollingRestart() },
            await self.attempt("Many models", children) { try await installation.manyModels() },
        ]
        let blocks = results.map { result -> Page.Block in
            do { return try result.get() } catch { return .verdict("failed: \(error)", isGood: false) }
        }
        for case .verdict(let text, _) in blocks { print("  \(text)") }
        return Page.Section("Many models", blocks)
    }

    /// Runs `body`, and returns its result or its error. It does not throw the error, so that the other experiments can
    /// continue.
    private func attempt<Value: Sendable>(
        _ title: String,
        _ children: ChildProcesses,
        _ body: () async throws -> Value
    ) async -> Result<Value, any Error> {
        print("\(title) …")
        do { return .success(try await body()) } catch {
            print("  \(error)")
            await children.killAll()
            return .failure(error)
        }
    }

    private func store(_ result: LoadResult, _ name: String) {
        do { try result.json().write(creatingDirectoryOf: "run/juju/\(name).json") } catch { print("  \(error)") }
    }
}

extension OverloadResult {
    fileprivate var summary: String {
        let (factor, granted) = (Self.text(self.factor), Self.text(self.grantedPercent))
        var summary = """
            the capacity was \(Self.text(self.capacity)) operations per second. During the overload, \(factor) times as many were \
            sent, and the granted ones were \(granted) % of the capacity.
            """
        if let seconds = self.crashRecoverySeconds {
            summary += " The throughput returned to normal \(Self.text(seconds)) s after the leader had crashed."
        }
        guard let seconds = self.recoverySeconds else {
            return summary + " The cluster did not recover after the overload."
        }
        return summary + " The cluster recovered \(Self.text(seconds)) s after the overload."
    }

    fileprivate var table: Table {
        Table(
            [
                "phase", "sent/s", "claims/s", "extends/s", "not granted/s", "p99 ms, worst second",
                "refusals' p99 ms, median second", "worst", "lost", "controllers MB", "load MB", "controllers %",
                "load %",
            ],
            self.phases.map { phase in
                let numbers: [Double?] = [
                    phase.sent, phase.granted["claim"], phase.granted["extend"],
                    phase.notGranted, phase.p99, phase.rejectionP99?.median, phase.rejectionP99?.worst,
                    Double(phase.lost), Double(phase.controllers.bytes) / 1e6, Double(phase.load.bytes) / 1e6,
                    phase.controllers.cpuPercent, phase.load.cpuPercent,
                ]
                return [phase.name] + numbers.map { $0.map(Self.text) ?? "" }
            }
        )
    }

    private static func text(_ value: Double) -> String {
        value.magnitude >= 100 ? "\(Int(value.rounded()))" : "\((value * 10).rounded() / 10)"
    }
}
