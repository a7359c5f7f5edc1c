import ArgumentParser
import FoundationEssentials
import HoldfastLoadReport
import Logging

/// `benchmarks juju` repeats Juju's published experiments and writes their results as JSON.
struct JujuCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "juju",
        abstract: "Repeat Juju's published experiments on this machine.",
        discussion: """
            Each experiment runs on a new cluster of three controllers, once with each lease transport. \
            Benchmarks/Scripts/load-report draws a page from the results.
            """
    )

    @Option(help: "The approximate duration of the experiments, without those named library and models.")
    var minutes = 25.0

    @Flag(help: "Run for three minutes with a tenth of the load, to test the experiments themselves.")
    var quick = false

    @Option(help: "Run only this experiment. Can be repeated. The names are \(Self.names.joined(separator: ", ")).")
    var only: [String] = []

    @Option(name: .shortAndLong, help: "The JSON file to write.")
    var output = "run/juju/experiments.json"

    private static let names =
        ["library"] + JujuExperiment.allCases.map(\.rawValue) + JujuOverload.allCases.map(\.rawValue) + ["models"]

    func validate() throws {
        guard (2...1_000).contains(self.minutes) else { throw ValidationError("--minutes must be 2 to 1000") }
        guard self.only.allSatisfy(Self.names.contains) else {
            throw ValidationError("--only must be one of \(Self.names)")
        }
    }

    @concurrent
    func run() async throws {
        LoggingSystem.bootstrap { _ in SwiftLogNoOpLogHandler() }
        var page = Page(
            title: "Juju's lease experiments on Holdfast",
            lead: """
                Three controllers and the load ran on one machine, with TLS and durable writes. Each run used a new cluster. \
                There are two ways to forward the operations of followers to the leader: api sends batches to the leader's API \
                server, and pubsub publishes them, as Juju did.\(self.quick ? " This is a quick test with a tenth of the load." : "") \
                Written by make bench-juju.
                """
        )
        let names = self.only.isEmpty ? Self.names : self.only
        try await ChildProcesses.with { children in
            if names.contains("library") { page.sections.append(await self.runLibrary(children)) }
            for experiment in JujuExperiment.allCases where names.contains(experiment.rawValue) {
                page.sections.append(await self.run(experiment, children))
            }
            for overload in JujuOverload.allCases where names.contains(overload.rawValue) {
                page.sections.append(await self.run(overload, children))
            }
            if names.contains("models") { page.sections.append(await self.runInstallations(children)) }
        }
        try JSONEncoder().encode(page).write(creatingDirectoryOf: self.output)
    }

    /// How long one run of a `JujuExperiment` takes, in seconds. The total time is divided by the number of runs: two
    /// for each experiment, and six more, whose time is used for the `JujuOverload` tests.
    private var runSeconds: Int {
        let seconds = (self.quick ? 3 : self.minutes) * 60
        return max(Int(seconds / Double(2 * JujuExperiment.allCases.count + 6)), 8)
    }

    // MARK: Experiments

    private func runLibrary(_ children: ChildProcesses) async -> Page.Section {
        var section = Page.Section(
            "180,000 contenders with the client library",
            """
            Three tasks call withLease for each of 60,000 leases of 30 s. They begin during three minutes, and then run for five more. \
            Twelve accounts have the role user, and all settings are the defaults. This is what programs get. The other experiments use \
            the load generator's own protocol code, and describe the capacity of the controllers.
            """
        )
        let size = self.quick ? "--leases 6000 --ramp-up 18s --for 70s" : "--leases 60000 --ramp-up 3m --for 8m"
        await self.attempt("library", in: &section, children) { section in
            let result = try await LocalCluster.with(children, ClusterSettings(hasDefaultQuotas: true)) { cluster in
                var arguments = "--library --contenders 3 --claim-time 30s \(size)".split(separator: " ").map(
                    String.init
                )
                for number in 1...12 { arguments += ["--config", try await cluster.addUser("team-\(number)")] }
                return try await LoadProcess(arguments, label: "withLease", on: cluster, children).result()
            }
            section.results.append(result)
        }
        return section
    }

    private func run(_ experiment: JujuExperiment, _ children: ChildProcesses) async -> Page.Section {
        var section = Page.Section(experiment.title, experiment.text)
        let arguments = experiment.arguments(seconds: self.runSeconds, isQuick: self.quick)
        for transport in ClusterSettings.Transport.allCases {
            await self.attempt(transport.rawValue, in: &section, children) { section in
                let result = try await LocalCluster.with(children, ClusterSettings(transport: transport)) { cluster in
                    try await LoadProcess(arguments, label: transport.rawValue, on: cluster, children).result()
                }
                section.results.append(result)
            }
        }
        return section
    }

    private func run(_ overload: JujuOverload, _ children: ChildProcesses) async -> Page.Section {
        var section = Page.Section(overload.title, overload.text)
        for (name, run) in overload.runs(children, isQuick: self.quick) {
            await self.attempt(name, in: &section, children) { section in
                let result = try await run.measure(label: name)
                section.paragraphs.append(Page.Paragraph("\(name): \(result.summary)", table: result.table))
                section.results.append(result.result)
            }
        }
        return section
    }

    private func runInstallations(_ children: ChildProcesses) async -> Page.Section {
        var section = Page.Section("Many models", "The large installations that Juju's authors describe.")
        let installation = JujuInstallation(children: children, divisor: self.quick ? 10 : 1)
        await self.attempt("rolling restart", in: &section, children) {
            $0.paragraphs.append(try await installation.rollingRestart())
        }
        await self.attempt("memory", in: &section, children) {
            $0.paragraphs.append(try await installation.manyModels())
        }
        return section
    }

    /// Runs `body`. If it throws an error, adds that to the section, so that the other experiments can continue.
    private func attempt(
        _ name: String,
        in section: inout Page.Section,
        _ children: ChildProcesses,
        _ body: (inout Page.Section) async throws -> Void
    ) async {
        print("\(section.title), \(name) …")
        do { try await body(&section) } catch {
            print("  \(error)")
            section.paragraphs.append(Page.Paragraph("\(name) failed: \(error)", isGood: false))
            await children.killAll()
        }
    }
}

/// The content of a report, which `Benchmarks/Scripts/load-report` draws.
struct Page: Encodable, Sendable {
    struct Section: Encodable, Sendable {
        var title: String
        var paragraphs: [Paragraph]
        /// The runs that the section compares.
        var results: [LoadResult] = []

        init(_ title: String, _ text: String) {
            self.title = title
            self.paragraphs = [Paragraph(text)]
        }
    }

    struct Paragraph: Encodable, Sendable {
        var text: String
        /// Nil unless the text is a verdict.
        var isGood: Bool?
        var table: Table?

        init(_ text: String, isGood: Bool? = nil, table: Table? = nil) {
            self.text = text
            self.isGood = isGood
            self.table = table
        }
    }

    var title: String
    var lead: String
    var sections: [Section] = []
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
