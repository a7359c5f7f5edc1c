import DependencyEngine
import Glibc
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities
import HoldfastWire
import Logging
import ProcessWorkers

/// The declaration of an external program: an entry of `holdfast.yaml` or `NAME.holdfast.yaml`.
package struct ProgramDeclaration: AgentSettings {
    var command = CommandSetting.words([])
    var needs: [String] = []
    var after: [String] = []
    package var job = false
    package var schedule: ScheduleSetting?
    package var manual = false
    package var endsStack = false
    package var essential = false
    var copies: Int?
    var environment: [String: String] = [:]
    var envFiles = PathList()
    var directory = "."
    var notify = false
    var probe = CommandSetting.words([])
    var probeInterval = ProbeRules.defaultInterval
    var startTimeout: Duration?
    var watchdog: Duration?
    var stopSignal = "SIGTERM"
    var stopTimeout = ServiceOptions.defaultStopTimeout
    var signalTo = SignalScope.server.rawValue
    var user: String?
    var allowNewPrivileges = false
    var logLinesPerSecond: Int?
    var rawOutput = false
    package var lease: String?
    var leaseDuration: Duration?
    var holder: HostText?
    var value: HostText?
    var priority = PrioritySetting.number(0)
    var handOver = false
    var slots = 1
    var grace: Duration?
    var address: String?
    var device: String?

    package enum CodingKeys: String, CodingKey, CaseIterable {
        case command, needs, after, job, essential, environment, directory, notify, probe, user, lease
        case copies, manual, holder, value, priority, slots, grace, address, device, watchdog, schedule
        case allowNewPrivileges = "allow-new-privileges"
        case endsStack = "ends-stack"
        case envFiles = "env-file"
        case handOver = "hand-over"
        case probeInterval = "probe-interval"
        case startTimeout = "start-timeout"
        case stopSignal = "stop-signal"
        case stopTimeout = "stop-timeout"
        case signalTo = "signal-to"
        case logLinesPerSecond = "log-lines-per-second"
        case rawOutput = "raw-output"
        case leaseDuration = "lease-duration"
    }

    /// What a worker keeps besides its declaration. A reload restarts the worker if this is another object.
    private enum RunningState: Equatable {
        case variables(ProgramVariables?)
        case job(ScheduledJob)
    }

    private static let mostCopies = 256

    package init() {}

    /// How long the program may go without a sign of health before it is restarted. Zero means no limit. By default,
    /// there is a limit only if the program declares both a lease and a probe. The limit makes such a program release
    /// its lease if the probe keeps failing.
    private var watchdogLimit: Duration {
        self.watchdog
            ?? (self.lease == nil || self.probe.isEmpty ? .zero : self.probeInterval * ProbeRules.failureLimit)
    }

    /// A normalized copy that a reload uses to compare declarations. If the copies of the old and the new declaration
    /// are equal, the program needs no restart on this host.
    var behaviour: Self {
        var copy = self
        (copy.essential, copy.manual, copy.copies) = (false, false, nil)
        // A reload compares the values of the variables instead; see `ProgramVariables`.
        // A scheduled job reads them for each run, so a changed file must not interrupt the current run.
        if self.schedule == nil { (copy.environment, copy.envFiles) = ([:], PathList()) }
        copy.startTimeout = self.service.startTimeout
        copy.watchdog = self.watchdogLimit
        copy.needs.sort()
        copy.after.sort()
        copy.stopSignal = String(self.stopSignal.trimmingPrefix("SIG"))
        let terms = self.terms
        (copy.leaseDuration, copy.priority, copy.handOver) = (
            terms.duration, .number(terms.priority), terms.requestsHandover
        )
        return copy
    }

    /// The declaration to use if an operator starts the program while the agent already runs. It turns off the key
    /// `ends-stack`, which would make the end of this program stop all other programs.
    package var onRequest: Self {
        guard self.endsStack else { return self }
        var copy = self
        // A program that reports its readiness or has a probe is a server. Treat any other program as a job, which runs
        // once and ends.
        (copy.endsStack, copy.manual, copy.job) = (false, true, !self.notify && self.probe.isEmpty)
        return copy
    }

    private var terms: ServiceLease { self.terms(priority: self.priority.onThisHost) }

    private func terms(priority: Int) -> ServiceLease {
        ServiceLease(
            duration: self.leaseDuration ?? ServiceLease.defaultDuration,
            holder: self.holder?.onThisHost,
            value: self.value?.onThisHost,
            priority: priority,
            requestsHandover: self.handOver && (priority > 0 || self.priority.highest == 0),
            slots: self.slots,
            grace: self.grace
        )
    }

    private var service: ServiceOptions {
        var service = ServiceOptions(
            stopSignal: signalNumber(named: self.stopSignal),
            signalTo: SignalScope(rawValue: self.signalTo),
            stopTimeout: self.stopTimeout,
            address: self.address,
            device: self.device,
            lease: self.terms(priority: self.priority.highest)
        )
        // By default, a job may take any time.
        service.startTimeout = self.startTimeout ?? (self.job ? nil : ServiceOptions.defaultStartTimeout)
        service.probeInterval = self.probeInterval
        return service
    }

    package func validate() throws {
        try Self.require(
            !self.command.isEmpty,
            .command,
            "must be a line for the shell, or a list with the program and its arguments"
        )
        if self.schedule != nil { try self.validateScheduledJob() }
        try Self.require(
            !self.notify || self.probe.isEmpty,
            .probe,
            "cannot be combined with \"notify\": remove one of them"
        )
        try Self.require(
            !self.job || !self.notify && self.probe.isEmpty,
            .job,
            "is ready when it has finished: remove \"notify\" and \"probe\""
        )
        try Self.require(
            !self.after.contains(where: self.needs.contains),
            .after,
            "repeats a name of \"needs\": name it only once"
        )
        try Self.require(
            !self.environment.keys.contains { $0.isEmpty || $0.contains("=") },
            .environment,
            "must have names that are not empty and contain no \"=\""
        )
        if let (option, text) = self.service.problem(spell: { "\"\($0)\"" }) {
            throw SettingsError(key: [option], description: "\"\(option)\" \(text)")
        }
        try Self.require(
            Program.logRates.contains(self.logLinesPerSecond ?? 1),
            .logLinesPerSecond,
            "must be from 1 to 10000"
        )
        try Self.require(
            self.watchdogLimit == .zero || self.watchdogLimit >= .milliseconds(500),
            .watchdog,
            "must be at least 500ms, or 0s to turn it off"
        )
        if let copies = self.copies {
            try Self.require((1...Self.mostCopies).contains(copies), .copies, "must be from 1 to \(Self.mostCopies)")
            try Self.require(self.lease == nil, .copies, #"cannot be combined with "lease": use "slots" instead"#)
            try Self.require(
                !self.job && !self.endsStack,
                .copies,
                #"is only for programs that keep running: remove it, or "job" and "ends-stack""#
            )
        }
        guard let lease = self.lease else {
            let unset: [(Bool, CodingKeys)] = [
                (self.leaseDuration == nil, .leaseDuration), (self.holder == nil, .holder), (self.value == nil, .value),
                (self.priority.highest == 0, .priority),
                (self.slots == 1, .slots), (self.grace == nil, .grace), (self.address == nil, .address),
            ]
            for (isUnset, key) in unset { try Self.require(isUnset, key, "needs \"lease\": add it") }
            return
        }
        try Self.require(
            (1...512).contains(lease.utf8.count) && !lease.hasControlCharacters,
            .lease,
            "must have 1 to 512 bytes and no control characters"
        )
        if ServiceLease.storeName == "kubernetes", let problem = ServiceLease.problem(ofKubernetesName: lease) {
            try Self.require(false, .lease, problem)
        }
        // The cluster allows 510 bytes for the holder, its instance and the value together.
        try Self.require(self.terms.value?.utf8.count ?? 0 <= 256, .value, "must have at most 256 bytes")
    }

    static func require(_ condition: Bool, _ key: CodingKeys, _ problem: @autoclosure () -> String) throws {
        if !condition { throw SettingsError(key: [key.rawValue], description: "\"\(key.rawValue)\" \(problem())") }
    }

    private func program(_ command: CommandSetting, with variables: [String: String]) -> Program {
        var program =
            switch command {
            case .line(let line): Program(shell: line)
            case .words(let words): Program(words[0], Array(words.dropFirst()))
            }
        (program.environment, program.directory, program.user) = (variables, self.directory, self.user)
        program.stopSignal = .init(number: self.service.stopSignal ?? SIGTERM)
        program.signalTo = .init(scope: self.service.signalTo ?? .server)
        (program.logLinesPerSecond, program.hasRawOutput) = (self.logLinesPerSecond, self.rawOutput)
        program.allowsNewPrivileges = self.allowNewPrivileges
        program.isFromFile = true
        return program
    }

    private static let missingCluster =
        "\"lease\" needs a cluster: put a client configuration into /etc/holdfast/client.json or HOLDFAST_CONFIG, and reload. Without a cluster, set HOLDFAST_LEASE_STORE to kubernetes or to a postgres:// URL, also for 'check'. An agent of your own also needs Graph.programLeases"

    /// Describes a missing file, user or cluster that would keep the program from starting now. This is only a warning,
    /// because a job or an operator may still provide what is missing.
    func missingPart(hasCluster: Bool, searchPath: String?) -> String? {
        if self.lease != nil, !hasCluster { return Self.missingCluster }
        if let user = self.user, !isKnownUser(user) {
            return "there is no user \(user): create it, or name another one"
        }
        let variables = searchPath.map { ["PATH": $0] } ?? [:]
        return [self.command, self.probe].filter { !$0.isEmpty && ($0 == self.command || $0.url == nil) }.compactMap {
            self.program($0, with: variables).missingFile
        }.first
    }

    private func runProbe(of entry: ProgramEntry) async throws {
        let variables: [String: String] = entry.variables[entry.workerName]?.values ?? [:]
        guard let probe = try entry.networkProbe(with: variables) else {
            return try await self.program(self.probe, with: variables).run(logLevel: .debug, stopTime: .zero)
        }
        try await probe.check(within: max(self.probeInterval, .seconds(1)))
    }

    private var readiness: Readiness {
        guard self.schedule == nil else { return .started }
        let limit = self.service.startTimeout
        if let limit, !self.probe.isEmpty { return .probed(every: self.probeInterval, within: limit) }
        return self.notify || self.job ? .signalled(within: limit) : .started
    }

    /// Returns the manifold that runs this declaration, which is that of `entry`.
    ///
    /// - Parameter endStack: receives the exit status of a program with `ends-stack`.
    func manifold(
        for entry: ProgramEntry,
        among programs: [ProgramEntry],
        needs inputs: NamedInputs,
        hasCluster: Bool,
        endStack: @escaping @Sendable (Int32) -> Void
    ) -> Manifold {
        let leases: [Resource<any ProgramLeases>] = self.lease != nil && hasCluster ? [.programLeases] : []
        let job: ScheduledJob? = self.schedule == nil ? nil : entry.scheduledJob
        let behaviour: Setting<Self> = .init(self.behaviour)
        let state: Setting<RunningState> = .init(job.map { .job($0) } ?? .variables(entry.variables[entry.workerName]))
        var manifold = Manifold.process(entry.workerName, needs: inputs, .all(of: leases), behaviour, state) {
            _,
            leases,
            _,
            _ in
            var program = self.program(self.command, with: [:])
            program.readEnvironment = { try entry.readVariables().values }
            program.prepareStart = { try await entry.prepareStart(among: programs) }
            if self.endsStack { program.onExit = endStack }
            (program.scheduledJob, program.missingInput) = (job, entry.missingInput)
            program.runTimeLimit = self.startTimeout
            // `run NAME` runs a scheduled job once, without its record.
            if job == nil, entry.scheduledJob != nil { program = program.scheduled(at: ScheduledJob.now) }
            if let address = self.address, let device = self.device { program.floatingAddress = (address, device) }
            guard let lease = self.lease else { return program }
            guard let cluster = leases.first else { throw ConfigurationError(Self.missingCluster) }
            if job == nil { try entry.prepareStandby() }
            return try cluster.program(program, holding: lease, on: self.terms)
        } ready: { _, _, _, _ in
            try await self.runProbe(of: entry)
        }
        .readiness(self.readiness)
        .stopping(graceful: self.stopTimeout)
        // The end of a program with the key `ends-stack` normally shuts the agent down with the program's exit status.
        // There is no such status if the program cannot start or misses a time limit. For these cases, this restart
        // policy shuts the agent down after the first failure.
        .restart(self.endsStack ? RestartPolicy(budget: 1, exhausted: .endEngine(code: EXIT_FAILURE)) : .standard)
        manifold.form = self.job && job == nil ? .job : .worker
        if job != nil { (manifold.isScheduled, manifold.trialTime) = (true, .zero) }
        manifold.hasProbe = !self.probe.isEmpty
        if manifold.hasProbe { manifold.probeInterval = self.probeInterval }
        manifold.isRepeatable = !self.manual || !self.job || self.endsStack
        manifold.adviceIfSlow = #"if it needs longer, raise "start-timeout""#
        guard self.watchdogLimit > .zero else { return manifold }
        guard manifold.hasProbe else { return manifold.liveness(.heartbeat(within: self.watchdogLimit)) }
        let interval = min(self.probeInterval, self.watchdogLimit)
        return manifold.liveness(.probed(every: interval, failures: Int((self.watchdogLimit / interval).rounded(.up))))
    }
}
