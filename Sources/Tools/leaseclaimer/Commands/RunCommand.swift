import ArgumentParser
import Glibc
import HoldfastClient
import HoldfastCommandLineSupport
import HoldfastLoadReport
import NIOCore

/// `leaseclaimer run`, which is also the default command.
struct RunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Put load on a cluster and check its answers. This is the default.",
        discussion: """
            Uses all controllers of the cluster in HOLDFAST_CONFIG. Every contender calls withLease of the client library, so \
            the run shows what programs get. A contender that gets the lease keeps it until the end of the run. The \
            extensions are distributed over time, so the longest gap between two grants shows how long the cluster was \
            unavailable.

            With --rate or --schedule, operations start at fixed times, even if earlier ones have no answer yet. Their \
            latency is measured from these times. In this mode, --leases is the number of leases that are held and extended.

            With --unit, --hosts or names of units, leaseclaimer behaves like Juju's own load tool and uses Juju's facade.

            Exit status: 0 if no lease was lost, no extension failed and no lease had two holders, 1 otherwise. A failed call does not \
            count if a later one extends the lease in time.
            """
    )

    @OptionGroup(title: "Load")
    var load: LoadFlags

    @OptionGroup(title: "Open or closed loop")
    var open: OpenLoopFlags

    @OptionGroup(title: "Juju")
    var juju: JujuFlags

    @OptionGroup(title: "Results")
    var output: OutputFlags

    func validate() throws {
        try self.load.validate(isOpen: self.open.isUsed, isJuju: self.juju.isUsed)
        try self.open.validate(self.load)
        try require(!self.open.isUsed || !self.juju.isUsed, "--rate and --schedule do not work with Juju's units")
        try require(self.juju.isUsed || self.output.lines == nil, "--lines works only with Juju's units")
    }

    @concurrent
    func run() async throws {
        let result: LoadResult
        do {
            Interruption.handleSignals()
            let options = self.options()
            // Do not show the progress if there is a line for each event of a holder, because these lines would
            // interrupt the progress line.
            let showsProgress = Terminal.isStandardErrorTerminal && options.lines == nil
            let progress = { @Sendable (second: LoadResult.Second) in
                if showsProgress { Terminal.write(Self.clearLine + second.progressLine, toStandardError: true) }
            }
            defer { if showsProgress { Terminal.write(Self.clearLine, toStandardError: true) } }
            self.raiseFileLimit()
            if case .contend = options.kind {
                let accounts = try self.load.configurationFiles.map { try ClientConfiguration.load(path: $0) }
                result = try await LibraryRun(options, accounts: accounts.isEmpty ? [self.juju.target()] : accounts)
                    .run(progress: progress)
            } else {
                result = try await LoadRun(options: options, target: LoadTarget(self.juju.target()), progress: progress)
                    .run()
            }
            try self.output.write(result)
        } catch {
            Terminal.printError("\(error)")
            throw ExitCode(1)
        }
        guard result.verdict.isClean else { throw ExitCode(1) }
    }

    /// Each connection needs a file descriptor.
    private func raiseFileLimit() {
        var limit = rlimit()
        let kind = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        guard getrlimit(kind, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(kind, &limit)
    }

    /// The control characters that move the cursor to the start of the line and clear the line.
    private static let clearLine = "\r\u{1B}[K"

    func options() -> LoadOptions {
        let load = self.load
        let runID = String(UInt32.random(in: .min ... .max), radix: 16)
        let contenders = LibraryRun.Plan(claimTime: load.claimTime.timeAmount, revokesAtEnd: load.revoke)
        var options = LoadOptions(
            kind: .contend(contenders, contendersPerLease: load.contenders, load.leaseSteps),
            leases: load.leaseCount,
            duration: load.runDuration,
            rampUp: load.rampUp?.timeAmount ?? load.claimTime.timeAmount * (1.0 / 3),
            sharing: load.connections ?? (self.open.isUsed || load.dials == nil ? .shared : .perContender),
            bulk: load.bulk,
            threads: load.threads,
            dials: load.dials ?? 32,
            prefix: load.prefix ?? "leaseclaimer-\(runID)",
            namespace: load.namespace ?? "",
            runID: runID,
            watchedPIDs: self.output.watchPids?.pids ?? [],
            lines: self.output.lines,
            sleep: .zero,
            label: self.output.label,
            settings: self.settings
        )
        if let schedule = self.open.rates(for: load.runDuration) {
            options.kind = .open(self.open.plan(load, schedule))
            options.duration = schedule.duration
        } else if self.juju.isUsed {
            let plan = self.juju.plan
            options.kind = .juju(plan)
            options.leases = Set(plan.units.map(\.application)).count
            // Without `--for`, the run lasts until Ctrl-C or until all of Juju's units (the simulated clients) have
            // stopped, but at most a year.
            options.duration = load.runTime?.timeAmount ?? .hours(24 * 365)
            options.sharing = .perContender
            options.threads = 1
            // By default, open one connection after another, like Juju's tool.
            options.dials = load.dials ?? 1
            options.lines = self.output.lines ?? (self.juju.quiet ? .quiet : .verbose)
            options.sleep = self.juju.sleep.timeAmount
        }
        return options
    }

    /// The most important options as text, by name. They are stored in the result of the run.
    private var settings: [String: String] {
        let load = self.load
        if self.juju.isUsed {
            let plan = self.juju.plan
            return ["claim-time": LineWriter.text(plan.claimTime), "renew-time": LineWriter.text(plan.renewTime)]
        }
        var settings = ["claim-time": load.claimTime.text, "bulk": "\(load.bulk)", "threads": "\(load.threads)"]
        settings["connections-are"] = load.connections?.text
        if self.open.isUsed {
            settings["mix"] = self.open.mix.text
            if let inFlight = self.open.inFlight {
                settings["in-flight"] = "\(inFlight)"
            } else {
                settings["schedule"] = self.open.text
                settings["arrivals"] = self.open.arrivals.rawValue
                settings["outstanding"] = "\(self.open.outstanding)"
            }
        } else {
            settings["contenders-a-lease"] = "\(load.contenders)"
            settings["ramp-up"] = load.rampUp?.text
            settings["steps"] = load.steps?.totals.map(String.init).joined(separator: ",")
        }
        return settings
    }
}
