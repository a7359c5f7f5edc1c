import ArgumentParser
import HoldfastCommandLine
import NIOCore

/// The options for the size and the duration of the load.
struct LoadFlags: ParsableArguments {
    @Option(help: "The number of leases. (default: 40)")
    var leases: Int?

    @Option(help: "The number of contenders for each lease.")
    var contenders = 3

    @Option(help: "The duration of each claim and extension.")
    var claimTime = DurationArgument(milliseconds: 10_000)

    @Option(name: .customLong("for"), help: "The duration of the run. (default: 60s, or until the last step has ended)")
    var runTime: DurationArgument?

    @Option(
        help:
            "The time during which the contenders begin, one lease after the other. (default: a third of the claim time)"
    )
    var rampUp: DurationArgument?

    @Flag(help: "Let each contender call withLease of the client library, as programs do. This is the default.")
    var library = false

    @Option(
        name: .customLong("config"),
        help:
            "A contender's configuration file. Repeat this to use several accounts. (default: HOLDFAST_CONFIG)"
    )
    var configurationFiles: [String] = []

    @Option(
        help: """
            How many connections to open: per-contender, shared (one for each account, or in an open loop for each controller, \
            and more for a very large load), or a number. (default: shared, or per-contender for contenders with --dials)
            """
    )
    var connections: ConnectionSharing?

    @Option(
        help: """
            The start of the leases' names. Processes with the same prefix contend for the same leases. \
            (default: a new one for each run)
            """
    )
    var prefix: String?

    @Option(
        help:
            "The namespace of the leases (default: the cluster's default). Use \"session\" to measure heartbeats, which can wait up to 1 s."
    )
    var namespace: String?

    @Option(help: "The number of operations in each call, at most 1000.")
    var bulk = 1

    @Option(
        help: "Add leases in steps: the total number of leases in each step, such as 2000,4000,8000. Replaces --leases."
    )
    var steps: StepsArgument?

    @Option(help: "The duration of each step.")
    var stepTime = DurationArgument(milliseconds: 300_000)

    /// Accepted only together with `--rate`, `--schedule` or `--in-flight`. The flag has no effect, because those modes
    /// always ignore the retry delays that controllers recommend.
    @Flag(help: .hidden)
    var noObeyHints = false

    @Option(
        help:
            "How many connections are opened at the same time. (default: 32)"
    )
    var dials: Int?

    var leaseCount: Int { self.steps?.totals.last ?? self.leases ?? 40 }

    var leaseSteps: LeaseSteps {
        LeaseSteps(totals: self.steps?.totals ?? [self.leaseCount], time: self.stepTime.timeAmount)
    }

    var runDuration: TimeAmount {
        self.runTime?.timeAmount ?? self.steps.map { self.stepTime.timeAmount * $0.totals.count } ?? .seconds(60)
    }

    func validate(isOpen: Bool, isJuju: Bool) throws {
        try require(self.leases == nil || self.steps == nil, "--steps replaces --leases: use only one of them")
        try require((1...1_000_000).contains(self.leaseCount), "--leases must be 1 to 1000000")
        try require((1...1_000).contains(self.contenders), "--contenders must be 1 to 1000")
        try require(
            (2_000...86_400_000).contains(self.claimTime.milliseconds),
            "--claim-time must be 2s to 24h, because the cluster rejects other durations"
        )
        try require(
            self.runTime?.milliseconds != 0 && self.stepTime.milliseconds > 0,
            "--for and --step-time must be longer than 0"
        )
        try require(
            (1...200).contains(self.prefix?.utf8.count ?? 1) && (1...200).contains(self.namespace?.utf8.count ?? 1),
            "--prefix and --namespace must have 1 to 200 bytes"
        )
        try require((1...1_000).contains(self.bulk), "--bulk must be 1 to 1000")
        try require(
            isOpen || self.bulk == 1 && !self.noObeyHints,
            "--bulk and --no-obey-hints need --rate, --schedule or --in-flight"
        )
        try require(
            self.rampUp == nil || !isOpen,
            "--ramp-up does not work with --rate and --schedule"
        )
        try require(
            !self.library && self.configurationFiles.isEmpty || !isOpen && !isJuju,
            "--library and --config do not work with --rate, --schedule and Juju's units"
        )
        try require((1...10_000).contains(self.dials ?? 1), "--dials must be 1 to 10000")
        try require(
            isOpen || self.leaseCount * self.contenders < 1 << 24,
            "there can be at most 16 million contenders: use fewer --leases or --contenders"
        )
    }
}

/// Throws a usage error with `message` unless the condition is true.
func require(_ condition: Bool, _ message: @autoclosure () -> String) throws {
    guard condition else { throw ValidationError(message()) }
}

extension DurationArgument {
    var timeAmount: TimeAmount { .milliseconds(self.milliseconds) }
}

/// The argument of `--steps`: the total number of leases in each step, in ascending order, such as `20,40,80`.
struct StepsArgument: ExpressibleByArgument, Sendable, Hashable {
    var totals: [Int] = []

    init?(argument: String) {
        for part in argument.split(separator: ",", omittingEmptySubsequences: false) {
            guard let total = Int(part), total > self.totals.last ?? 0, total <= 1_000_000 else { return nil }
            self.totals.append(total)
        }
        guard self.totals.count <= 100 else { return nil }
    }
}
