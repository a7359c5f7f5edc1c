import ArgumentParser
import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities
import HoldfastWire

/// The options of `holdfast lease run`. The extensions of this type carry out the command.
struct LeaseRun: ParsableCommand, Sendable {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Run a command while holding a lease.",
        usage: "holdfast lease run <name> ... [<options>] -- <command> ...",
        discussion: """
            Waits for the lease, and runs the command with HOLDFAST_TOKEN and HOLDFAST_LEASE in its environment. The lease is \
            extended until the last process of the command has exited, including background jobs and daemons. If it is revoked \
            or cannot be extended, the command gets the stop signal, and all its processes are killed before another holder can get \
            the lease. They are also killed if holdfast is killed.

            With HOLDFAST_LEASE_STORE=postgres://USER@HOST/DATABASE, the lease is in PostgreSQL, and needs no controllers. In a pod \
            with HOLDFAST_LEASE_STORE=kubernetes, it is a Lease of Kubernetes.

            Exit status: that of the command, 128 + the signal that killed it, 75 if the lease was lost, 69 if the probe failed, 3 if another holder \
            still has the lease after --timeout or with --no-wait, 1 if the cluster is not available then, 4 if the \
            account has reached its quota. The command can \
            return the same numbers. Use --status-file to tell them apart.
            """
    )

    /// The maximum number of leases that one `lease run` can hold.
    private static let mostLeases = 64

    /// The names of the leases, followed by the command. They share one array, because debug builds of ArgumentParser
    /// 1.8.2 reject a command with two arrays of arguments.
    @Argument(help: ArgumentHelp("The leases. The command runs while all of them are held.", valueName: "name"))
    var namesAndCommand: [String]

    @OptionGroup var scope: ScopeOptions
    @OptionGroup var claim: ClaimOptions
    @OptionGroup var holding: DurationOption

    @Option(
        help: "The longest time to wait for the lease, for example 10m. (default: no limit)",
        transform: DurationArgument.parse
    )
    var timeout: DurationArgument?

    @Flag(help: "Do not wait if another holder has the lease, but exit with status 3.")
    var noWait = false

    @Flag(name: .shortAndLong, help: "Print nothing while waiting, or if another holder has the lease.")
    var quiet = false

    @Option(help: "How many runs may hold the lease at the same time, from 1 to 64. Use the same number for all runs.")
    var slots = 1

    @Option(help: "The priority while waiting, from 0 to 100. The highest one gets the lease first.")
    var priority = 0

    @Flag(
        help: """
            Ask a holder with a lower priority to release the lease. Requires a --priority of at least 1. \
            This is unsafe for replicated data, because this host's copy may be old or empty.
            """
    )
    var handOver = false

    @Option(
        help:
            "The time between the stop signal and the expiry of a lease that cannot be extended, from 200ms to a quarter of --for. (default: a tenth, at most 5s)",
        transform: DurationArgument.parse
    )
    var grace: DurationArgument?

    @Option(help: ArgumentHelp("The signal that asks the command to stop, for example SIGINT.", valueName: "signal"))
    var stopSignal = "SIGTERM"

    @Option(
        help: ArgumentHelp(
            "Which processes get the stop signal: the server behind shells and launchers, only the main process, or all at once.",
            valueName: "server|first|all"
        )
    )
    var signalTo = SignalScope.server.rawValue

    @Option(
        help:
            "The longest time from the stop signal until SIGKILL, for example 1m. (default: 10s with --probe or --address, otherwise as long as the lease is held)",
        transform: DurationArgument.parse
    )
    var stopTimeout: DurationArgument?

    @Option(
        help:
            "The time in which the command must pass --probe (default: 30s), or else send READY=1 in a unit with Type=notify.",
        transform: DurationArgument.parse
    )
    var startTimeout: DurationArgument?

    @Option(
        help: ArgumentHelp(
            "An http:// or tcp:// URL, or a shell command, that succeeds while the command works. After three failures in a row, the command is stopped and the lease passes on.",
            valueName: "url|command"
        )
    )
    var probe: String?

    @Option(
        help: "The interval and the time limit of --probe, at least 500ms. (default: 2s)",
        transform: DurationArgument.parse
    )
    var probeInterval: DurationArgument?

    @Option(
        help: "Keep this IP address on --device while the command runs. Requires root, and a lease of at least 10s."
    )
    var address: String?

    @Option(help: "The network device for --address, such as eth0.")
    var device: String?

    @Flag(
        help: """
            Let the command and its probe gain privileges, as sudo and sendmail do. Without root, a process of \
            another user cannot be killed, and continues if the lease is lost.
            """
    )
    var allowNewPrivileges = false

    @Option(
        help: ArgumentHelp("Write what became of the lease to this file, as JSON.", valueName: "file"),
        transform: fileToWrite
    )
    var statusFile: String?

    /// The arguments after `--`, with their original bytes.
    var command: [[UInt8]] {
        CommandLine.arguments.indices.drop { CommandLine.arguments[$0] != "--" }.dropFirst().compactMap { index in
            CommandLine.unsafeArgv[index].map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }

    var names: [String] { self.namesAndCommand.dropLast(self.command.count) }

    var commandProbe: CommandProbe? {
        self.probe.map {
            CommandProbe(
                script: $0,
                interval: self.service.probeInterval,
                startTime: self.service.startTimeout ?? .zero,
                allowsNewPrivileges: self.allowNewPrivileges
            )
        }
    }

    /// The longest time for which a command can keep the lease if it never becomes healthy.
    var timeToFail: Duration {
        let probing = self.probe == nil ? .zero : self.service.probeInterval * ProbeRules.failureLimit
        return (self.service.startTimeout ?? .zero) + probing + (self.service.stopTimeout ?? .zero)
    }

    var terms: ServiceLease {
        ServiceLease(
            duration: self.holding.duration.duration,
            holder: self.claim.holder,
            value: self.claim.value,
            priority: self.priority,
            requestsHandover: self.handOver,
            slots: self.slots,
            grace: self.grace?.duration
        )
    }

    var service: ServiceOptions {
        var service = ServiceOptions(
            stopSignal: signalNumber(named: self.stopSignal),
            signalTo: SignalScope(rawValue: self.signalTo),
            stopTimeout: self.stopTimeout?.duration ?? (self.isService ? ServiceOptions.defaultStopTimeout : nil),
            address: self.address,
            device: self.device,
            lease: self.terms
        )
        service.startTimeout = self.startTimeout?.duration ?? self.probe.map { _ in ServiceOptions.defaultStartTimeout }
        if let interval = self.probeInterval { service.probeInterval = interval.duration }
        service.allowsNewPrivileges = self.allowNewPrivileges
        return service
    }

    /// Returns the command-line option that corresponds to a key of `ServiceOptions`.
    static func option(for key: String) -> String { key == "lease-duration" ? "--for" : "--\(key)" }

    var stopSignalNumber: Int32 { signalNumber(named: self.stopSignal) ?? SIGTERM }

    /// Whether the command has a probe or a floating IP address. Such a command is a service, which should never end by
    /// itself.
    var isService: Bool { self.probe != nil || self.address != nil }

    func validate() throws {
        func require(_ condition: Bool, _ message: String) throws { if !condition { throw ValidationError(message) } }
        try require(!self.command.isEmpty, "add a command after --")
        try require((1...Self.mostLeases).contains(self.names.count), "name 1 to \(Self.mostLeases) leases")
        try require(Set(self.names).count == self.names.count, "name each lease only once")
        try require(self.slots == 1 || self.names.count == 1, "--slots works only with one name")
        if let (option, text) = self.service.problem(spell: Self.option) {
            throw ValidationError("\(Self.option(for: option)) \(text)")
        }
        try require(
            self.startTimeout == nil || self.probe != nil || UnitReporter(startTime: nil) != nil,
            "--start-timeout works only with --probe, or in the main process of a unit with Type=notify"
        )
        try require(self.probe?.allSatisfy(\.isWhitespace) != true, "--probe needs a URL or a command")
        if let url = self.probe, NetworkProbe.isURL(url) {
            do { _ = try NetworkProbe(url, variables: LeaseEnvironment.examples) } catch {
                throw ValidationError("--probe \(error)")
            }
        }
        try require(self.probeInterval == nil || self.probe != nil, "--probe-interval requires --probe")
        try require(!self.noWait || self.timeout == nil, "use either --no-wait or --timeout")
        try require(
            !self.handOver || !self.noWait,
            "--hand-over does not work with --no-wait"
        )
    }
}
