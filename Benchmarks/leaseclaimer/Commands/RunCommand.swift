import ArgumentParser
import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastLoadReport
import HoldfastUtilities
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

            With --renewtime, each contender is one of Juju's units, with its own connection to Juju's facade. The run begins when \
            all have connected. Without --for, a first SIGTERM or Ctrl-C writes the result, and a second one closes the connections.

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
        try self.juju.validate(self.load)
    }

    @concurrent
    func run() async throws {
        let result: LoadResult
        do {
            Interruption.handleSignals()
            let options = self.options()
            let showsProgress = isatty(STDERR_FILENO) == 1
            let progress = { @Sendable (second: LoadResult.Second) in
                if showsProgress { Terminal.write(Self.clearLine + second.progressLine, toStandardError: true) }
            }
            defer { if showsProgress { Terminal.write(Self.clearLine, toStandardError: true) } }
            self.raiseFileLimit()
            if case .contend = options.kind {
                let accounts = try self.load.configurationFiles.map { try ClientConfiguration.load(path: $0) }
                result = try await LibraryRun(options, accounts: accounts.isEmpty ? [.loadFromEnvironment()] : accounts)
                    .run(progress: progress)
            } else {
                // To save time, simulated Juju units do not verify the controllers' certificates, like Juju's own load
                // tool. This applies only if all controllers are on this machine, so that the account token is never
                // sent to an unverified host.
                let configuration = try ClientConfiguration.loadFromEnvironment()
                let isLocal = try configuration.controllers.allSatisfy { try HostAndPort($0).host == "127.0.0.1" }
                let target = try LoadTarget(configuration, checksCertificates: !(self.juju.isUsed && isLocal))
                result = try await LoadRun(options: options, target: target, progress: progress).run()
            }
            try self.output.write(result)
            // Keep the connections open until the next signal. Closing thousands of them would disturb other
            // `leaseclaimer` processes that are still measuring.
            if self.juju.isUsed, self.load.runTime == nil, Interruption.isRequested {
                fflush(nil)
                Terminal.write("the units stay connected: repeat the signal to end them\n", toStandardError: true)
                try await Task.sleep(for: .seconds(3_600), clock: .continuous)
            }
        } catch {
            Terminal.printError("\(error)")
            throw ExitCode(1)
        }
        guard result.verdict.isClean else { throw ExitCode(1) }
    }

    /// Raises the limit of open files to its maximum, because each connection needs a file descriptor.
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
        let contenders = LibraryRun.Plan(claimTime: load.claimTime.timeAmount)
        var options = LoadOptions(
            kind: .contend(contenders, contendersPerLease: load.contenders, load.leaseSteps),
            leases: load.leaseCount,
            duration: load.runDuration,
            rampUp: load.rampUp?.timeAmount ?? load.claimTime.timeAmount * (1.0 / 3),
            sharing: load.connections ?? (self.open.isUsed || load.dials == nil ? .shared : .perContender),
            bulk: load.bulk,
            dials: load.dials ?? 32,
            prefix: load.prefix ?? "leaseclaimer-r\(runID)",
            namespace: load.namespace ?? "",
            runID: runID,
            watchedPIDs: self.output.watchPids?.pids ?? [],
            label: self.output.label,
            settings: self.settings
        )
        if let schedule = self.open.rates(for: load.runDuration) {
            options.kind = .open(self.open.plan(load, schedule))
            options.duration = schedule.duration
        } else if let renewTime = self.juju.renewTime?.timeAmount {
            options.kind = .juju(
                .init(unitsPerLease: load.contenders, claimTime: load.claimTime.timeAmount, renewTime: renewTime)
            )
            options.duration = load.runTime?.timeAmount ?? .hours(24 * 365)
        }
        return options
    }

    /// The most important options as text, by name. They are stored in the result of the run.
    private var settings: [String: String] {
        let load = self.load
        var settings = ["claim-time": load.claimTime.text, "bulk": "\(load.bulk)"]
        settings["renew-time"] = self.juju.renewTime?.text
        settings["connections-are"] = load.connections?.text
        if self.open.isUsed {
            settings["mix"] = self.open.mix.text
            if let inFlight = self.open.inFlight {
                settings["in-flight"] = "\(inFlight)"
            } else {
                settings["schedule"] = self.open.text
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
