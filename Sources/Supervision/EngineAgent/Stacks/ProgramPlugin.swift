import DependencyEngine
import Glibc
import HoldfastCommandLineSupport
import HoldfastProcesses
import HoldfastUtilities
import Logging
import ProcessWorkers

/// The declaration of an external program: an entry of `holdfast.yaml`, or the content of `NAME.program.json`.
struct ProgramPlugin: AgentSettings {
    private static let defaultLeaseSeconds = 30

    var command = CommandSetting.words([])
    var needs: [String] = []
    var after: [String] = []
    var job = false
    var manual = false
    var endsStack = false
    var essential = false
    var environment: [String: String] = [:]
    var directory = "."
    var notify = false
    var probe = CommandSetting.words([])
    @InRange(1...86_400) var probeSeconds = ProbeRules.intervalSeconds
    var readySeconds: Int?
    var watchdogSeconds: Int?
    var stopSignal = "SIGTERM"
    @InRange(1...86_400) var stopSeconds = ProbeRules.stopSeconds
    var signalAll = false
    var user: String?
    var logLinesPerSecond: Int?
    var rawOutput = false
    var lease: String?
    var leaseSeconds: Int?
    var holder: String?
    var priority = PrioritySetting.number(0)
    var handOver = false
    var slots = 1
    var grace: Duration?
    var address: String?
    var device: String?

    enum CodingKeys: String, CodingKey, CaseIterable {
        case command, needs, after, job, essential, environment, directory, notify, probe, user, lease
        case manual, holder, priority, slots, grace, address, device
        case endsStack = "ends-stack"
        case handOver = "hand-over"
        case probeSeconds = "probe-seconds"
        case readySeconds = "ready-seconds"
        case watchdogSeconds = "watchdog-seconds"
        case stopSignal = "stop-signal"
        case stopSeconds = "stop-seconds"
        case signalAll = "signal-all"
        case logLinesPerSecond = "log-lines-per-second"
        case rawOutput = "raw-output"
        case leaseSeconds = "lease-seconds"
    }

    /// In seconds. By default, a job may take any time.
    private var readyLimit: Int? { self.readySeconds ?? (self.job ? nil : ProbeRules.readySeconds) }

    /// In seconds, or 0 for none. By default, a program that keeps failing its probe gives up its lease.
    private var watchdogLimit: Int {
        self.watchdogSeconds
            ?? (self.lease == nil || self.probe.isEmpty ? 0 : self.probeSeconds * ProbeRules.failureLimit)
    }

    /// A copy without the differences that need no restart.
    var behaviour: Self {
        var copy = self
        (copy.essential, copy.manual) = (false, false)
        copy.readySeconds = self.readyLimit
        copy.watchdogSeconds = self.watchdogLimit
        copy.needs.sort()
        copy.after.sort()
        copy.stopSignal = String(self.stopSignal.trimmingPrefix("SIG"))
        copy.leaseSeconds = self.leaseSeconds ?? Self.defaultLeaseSeconds
        return copy
    }

    private var terms: ServiceLease { self.terms(priority: self.priority.onThisHost) }

    private func terms(priority: Int) -> ServiceLease {
        ServiceLease(
            duration: .seconds(self.leaseSeconds ?? Self.defaultLeaseSeconds),
            holder: self.holder,
            priority: priority,
            requestsHandover: self.handOver && (priority > 0 || self.priority.highest == 0),
            slots: self.slots,
            grace: self.grace
        )
    }

    private var service: ServiceOptions {
        ServiceOptions(
            stopSignal: signalNumber(named: self.stopSignal),
            signalsAll: self.signalAll,
            address: self.address,
            device: self.device,
            lease: self.terms(priority: self.priority.highest)
        )
    }

    func validate() throws {
        try Self.require(
            !self.command.isEmpty,
            .command,
            "must be a line for the shell, or a list with the program and its arguments"
        )
        try Self.require(
            !self.notify || self.probe.isEmpty,
            .probe,
            "cannot be combined with \"notify\": remove one of them"
        )
        try Self.require(
            !self.job || !self.notify && self.probe.isEmpty,
            .job,
            "is ready when it has ended: remove \"notify\" and \"probe\""
        )
        try Self.require(
            !self.after.contains(where: self.needs.contains),
            .after,
            "repeats a worker of \"needs\": name it only once"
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
            self.grace ?? .zero <= self.terms.duration / 4,
            .grace,
            "must be at most a quarter of \"lease-seconds\""
        )
        try Self.require((2...86_400).contains(self.leaseSeconds ?? 2), .leaseSeconds, "must be from 2 to 86400")
        try Self.require((1...86_400).contains(self.readySeconds ?? 1), .readySeconds, "must be from 1 to 86400")
        try Self.require((0...86_400).contains(self.watchdogSeconds ?? 0), .watchdogSeconds, "must be from 0 to 86400")
        guard let lease = self.lease else {
            let unset: [(Bool, CodingKeys)] = [
                (self.leaseSeconds == nil, .leaseSeconds), (self.holder == nil, .holder),
                (self.priority.highest == 0, .priority),
                (self.slots == 1, .slots), (self.grace == nil, .grace), (self.address == nil, .address),
            ]
            for (isUnset, key) in unset { try Self.require(isUnset, key, "needs \"lease\": add it") }
            return
        }
        try Self.require(
            (1...512).contains(lease.utf8.count) && lease == lease.replacingControlCharacters,
            .lease,
            "must have 1 to 512 bytes and no control characters"
        )
    }

    private static func require(_ condition: Bool, _ key: CodingKeys, _ problem: @autoclosure () -> String) throws {
        if !condition { throw SettingsError(key: [key.rawValue], description: "\"\(key.rawValue)\" \(problem())") }
    }

    private func program(_ command: CommandSetting) -> Program {
        var program =
            switch command {
            case .line(let line): Program(shell: line)
            case .words(let words): Program(words[0], Array(words.dropFirst()))
            }
        (program.environment, program.directory, program.user) = (self.environment, self.directory, self.user)
        (program.stopSignal, program.signalsAll) = (.init(number: self.service.stopSignal ?? SIGTERM), self.signalAll)
        (program.logLinesPerSecond, program.hasRawOutput) = (self.logLinesPerSecond, self.rawOutput)
        return program
    }

    private static let missingCluster =
        "\"lease\" needs a cluster: put a client configuration into /etc/holdfast/client.json or HOLDFAST_CONFIG, and reload. An agent of your own also needs Graph.programLeases"

    /// What would make a start fail now. A job or an operator may still provide it.
    func missingPart(hasCluster: Bool) -> String? {
        if self.lease != nil, !hasCluster { return Self.missingCluster }
        return [self.command, self.probe].filter { !$0.isEmpty }.compactMap { self.program($0).missingFile }.first
    }

    private var readiness: Readiness {
        let limit = self.readyLimit.map { Duration.seconds($0) }
        if let limit, !self.probe.isEmpty { return .probed(every: .seconds(self.probeSeconds), within: limit) }
        return self.notify || self.job ? .signalled(within: limit) : .started
    }

    /// - Parameter endStack: receives the exit status of a program with `ends-stack`.
    func manifold(_ name: String, hasCluster: Bool, endStack: @escaping @Sendable (Int32) -> Void) -> Manifold {
        let leases: [Resource<any ProgramLeases>] = self.lease != nil && hasCluster ? [.programLeases] : []
        let inputs = NamedInputs(required: self.needs, after: self.after)
        var manifold = Manifold.process(name, needs: inputs, .all(of: leases), Setting(self.behaviour)) {
            _,
            leases,
            _ in
            var program = self.program(self.command)
            if self.endsStack { program.onExit = endStack }
            if let address = self.address, let device = self.device { program.floatingAddress = (address, device) }
            guard let lease = self.lease else { return program }
            guard let cluster = leases.first else { throw ConfigurationError(Self.missingCluster) }
            return try cluster.program(program, holding: lease, on: self.terms)
        } ready: { _, _, _ in
            try await self.program(self.probe).run(logLevel: .debug, stopTime: .zero)
        }
        .readiness(self.readiness)
        .stopping(graceful: .seconds(self.stopSeconds))
        // Such a program has no exit status if it cannot start or misses a time limit.
        .restart(self.endsStack ? RestartPolicy(budget: 1, exhausted: .endEngine(code: EXIT_FAILURE)) : .standard)
        manifold.form = self.job ? .job : .worker
        manifold.hasProbe = !self.probe.isEmpty
        manifold.isManualJob = self.manual && self.job && !self.endsStack
        guard self.watchdogLimit > 0 else { return manifold }
        guard manifold.hasProbe else { return manifold.liveness(.heartbeat(within: .seconds(self.watchdogLimit))) }
        let interval = min(self.probeSeconds, self.watchdogLimit)
        return manifold.liveness(.probed(every: .seconds(interval), failures: (self.watchdogLimit - 1) / interval + 1))
    }
}
