import ArgumentParser
import HoldfastCommandLine
import HoldfastLoadReport
import NIOCore

/// The options of an open loop. In an open loop, operations are due at a given rate, even if earlier ones have no
/// response yet.
struct OpenLoopFlags: ParsableArguments {
    @Option(help: "Operations per second.")
    var rate: Double?

    @Option(help: "A rate that changes: durations with operations per second, such as 10s:1000,30s:10000,20s:1000.")
    var schedule: RateSchedule?

    @Option(
        help:
            "Instead of a rate: keep this many operations unanswered, to measure the highest rate. Each of the --leases has at most one unanswered extension."
    )
    var inFlight: Int?

    @Option(
        help:
            "The mix of operations: claims of new leases, extensions, and claims of the controllers' own leases (critical), which need the role admin."
    )
    var mix = OperationMix(claim: 70, extend: 30, critical: 0)

    @Option(
        help:
            "With --rate or --schedule, the maximum number of unanswered operations. Further ones are counted as not sent, and so are extensions while each lease has an unanswered one."
    )
    var outstanding = 20_000

    @Option(help: "The time limit of each operation.")
    var timeout = DurationArgument(milliseconds: 5_000)

    @Option(help: "The duration of the new leases that are claimed.")
    var freshTime = DurationArgument(milliseconds: 5_000)

    var isUsed: Bool { self.rate != nil || self.schedule != nil || self.inFlight != nil }

    /// The rate or the schedule as text, such as `400.0/s` or `10s:1000.0,30s:10000.0`.
    var text: String {
        if let rate = self.rate { return "\(rate)/s" }
        let phases = self.schedule?.phases ?? []
        return phases.map { "\(DurationArgument(milliseconds: $0.duration.wholeMilliseconds).text):\($0.rate)" }.joined(
            separator: ","
        )
    }

    /// Returns the value of `--schedule`, or a schedule with the value of `--rate` for the whole `duration`. Returns
    /// `nil` if neither option is used, because the run is not an open loop then. With `--in-flight`, the rate is 0.
    func rates(for duration: TimeAmount) -> RateSchedule? {
        if self.inFlight != nil { return RateSchedule([.init(duration: duration, rate: 0)]) }
        return self.schedule ?? self.rate.map { RateSchedule([.init(duration: duration, rate: $0)]) }
    }

    func validate(_ load: LoadFlags) throws {
        guard let schedule = self.rates(for: load.runDuration) else { return }
        try require(
            [self.rate != nil, self.schedule != nil, self.inFlight != nil].count { $0 } == 1,
            "use only one of --rate, --schedule and --in-flight"
        )
        try require(
            self.rate.map { $0 > 0 && $0 <= 10_000_000 } ?? true,
            "--rate must be more than 0 and at most 10000000"
        )
        try require(
            self.schedule == nil || load.runTime == nil,
            "--schedule sets the duration of the run: remove --for"
        )
        try require(
            (load.bulk...4_000_000).contains(self.inFlight ?? self.outstanding),
            "--outstanding and --in-flight must be at least --bulk, and at most 4000000"
        )
        try require((100...60_000).contains(self.timeout.milliseconds), "--timeout must be 100ms to 60s")
        try require(
            (2_000...86_400_000).contains(self.freshTime.milliseconds),
            "--fresh-time must be 2s to 24h, because the cluster rejects other durations"
        )
        try require(
            load.steps == nil,
            "--steps does not work with --rate and --schedule: use --schedule with several rates"
        )
        // Check that each lease is extended often enough, even at the lowest rate at which operations are sent. The
        // leases are extended in rotation, so the time between two extensions of a lease is the number of leases
        // divided by the extensions per second.
        let extensions = schedule.lowestNonzeroRate * self.mix.share(of: .extend)
        guard extensions > 0 else { return }
        let interval = Double(load.leaseCount) / extensions
        try require(
            interval < SafeTime.of(load.claimTime.timeAmount).inSeconds * 0.8,
            """
            with \(load.leaseCount) leases and \(Quantity.count.text(extensions)) extensions per second, each lease is \
            extended every \(Quantity.seconds.text(interval)), which is too late for \(load.claimTime.text): use fewer \
            --leases or a longer --claim-time
            """
        )
    }

    func plan(_ load: LoadFlags, _ schedule: RateSchedule) -> OpenWorkload.Plan {
        OpenWorkload.Plan(
            schedule: schedule,
            mix: self.mix,
            claimTime: load.claimTime.timeAmount,
            newLeaseDuration: self.freshTime.timeAmount,
            outstanding: self.inFlight ?? self.outstanding,
            timeout: self.timeout.timeAmount
        )
    }
}

extension RateSchedule: ExpressibleByArgument {
    init?(argument: String) { self.init(argument) }
}

extension OperationMix: ExpressibleByArgument {
    init?(argument: String) { self.init(argument) }

    var defaultValueDescription: String { self.text }
}
