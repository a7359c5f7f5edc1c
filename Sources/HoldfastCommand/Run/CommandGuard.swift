import Dispatch
import Glibc
import HoldfastCProcess
import HoldfastClient
import HoldfastCommandLine
import HoldfastProcesses
import HoldfastUtilities

/// The guard of `lease run`: a helper process that starts the user's command, and ends all processes of that command
/// before the lease expires.
///
/// `lease run` extends the lease. After each extension, it sends the guard a later deadline for ending the command. If
/// `lease run` is suspended or loses the lease, no new deadline arrives, and the guard ends the command at the last
/// one. If `lease run` is killed, its socket closes, and the guard ends the command too.
///
/// In a terminal, the command stays in the process group of `lease run`, so that shells treat it like any other
/// command. The guard has its own session and blocks all signals. It runs on the main thread, and never waits for the
/// network or for its output while the command runs.
struct CommandGuard {
    /// The name of the process. It does not contain "holdfast", so that `pkill holdfast` leaves the guard running.
    static let name = ProcessTree.leaseGuard

    /// A command with the leases that were granted for it.
    struct Job {
        var launch: Launch
        var leases: [RunStatus.Grant]
        var duration: Duration
        var statusFile: String?
    }

    private let job: Job
    /// The task that keeps extending the leases while the command has processes that the guard cannot kill.
    private var extensions: Task<Void, any Error>?
    /// Runs `extensions`. Starting a task in Swift's pool would block the guard at the limit of processes.
    private let thread = SerialThread(name: "extensions")
    private var hasReportedJobs = false

    static func main(socket descriptor: Int32) -> Never {
        holdfast_set_name(Self.name)
        let size: Int = CommandLine.arguments.indices.reduce(0) {
            $0 + 1 + (CommandLine.unsafeArgv[$1].map { strlen($0) } ?? 0)
        }
        holdfast_replace_arguments(Self.name, size)
        var socket = MessageSocket(descriptor)
        if let job = socket.receiveOne(Job.self) {
            var commandGuard = CommandGuard(job: job)
            commandGuard.run(&socket)
            Self.finish(job, &socket)
        }
        Notices.flush()
        _exit(0)
    }

    /// Returns when the last process of the command has ended.
    private mutating func run(_ socket: inout MessageSocket) {
        // If `WATCHDOG_PID` restricts systemd's watchdog to `lease run`, remove the variable, so that the command can
        // use the watchdog. `Launch` sets it again if the first process is the server.
        if getenv("WATCHDOG_PID").map({ atoi($0) }) == getppid() { unsetenv("WATCHDOG_PID") }
        GuardedProgram.run(self.job.launch, supervisor: &socket) { program in
            if let processes = program.searchResult { self.check(processes, of: program) }
        }
        self.extensions?.cancel()
    }

    /// Tells the user about the command's background jobs. Keeps extending the leases while the command has processes
    /// that the guard cannot kill.
    private mutating func check(_ processes: [Descendant], of program: GuardedProgram) {
        if case .exited = program.outcome.termination, !program.rules.isStopping,
            let rest = processes.first(where: { !$0.isZombie }),
            !exchange(&self.hasReportedJobs, with: true), isatty(STDERR_FILENO) == 1
        {
            Notices.print("holding the lease until the command's background process \(rest) has exited")
        }
        guard program.hasSurvivor || processes.contains(where: \.isProtected) else {
            self.extensions.take()?.cancel()
            return
        }
        guard self.extensions == nil, Self.hasSpareDescriptors, self.thread.start() else { return }
        self.extensions = Task.detached(executorPreference: self.thread) { [job] in
            while true {
                // Ignore errors and try again later. For example, the call fails while the configuration file cannot be
                // read.
                try? await Self.extend(job)
                try await Task.sleep(for: job.duration / 8, clock: .continuous)
            }
        }
    }

    // MARK: Leases

    /// Whether a client could start now. Its libraries crash if they cannot create their first descriptors.
    private static var hasSpareDescriptors: Bool {
        let descriptors = (0..<32).map { _ in open("/proc/self/status", O_RDONLY | O_CLOEXEC) }
        for descriptor in descriptors where descriptor >= 0 { close(descriptor) }
        return !descriptors.contains(-1)
    }

    /// Extends the leases until the task is cancelled, so that they stay held even if `lease run` is stopped or killed.
    private static func extend(_ job: Job) async throws {
        let timeout = min(job.duration / 4, LeaseClient.defaultTimeout)
        try await withLeaseSource { source in
            while true {
                switch source {
                case .cluster(let client):
                    let requests = job.leases.map {
                        ClaimRequest(
                            $0.key,
                            holder: $0.holder,
                            instance: $0.instance,
                            token: $0.token,
                            for: job.duration
                        )
                    }
                    _ = try? await client.extend(requests, timeout: timeout)
                case .store(let store): await self.act(for: job, in: store, releases: false, within: timeout)
                }
                try await Task.sleep(for: job.duration / 8, clock: .continuous)
            }
        }
    }

    /// Extends or releases all leases at the same time, so that one slow request delays no other.
    private static func act(for job: Job, in store: any LeaseStore, releases: Bool, within limit: Duration) async {
        await withDiscardingTaskGroup { group in
            for grant in job.leases {
                group.addTask {
                    try? await store.act(for: grant.instance, on: grant.lease, releases: releases, within: limit)
                }
            }
        }
    }

    /// Waits until `lease run` has released its leases. If `lease run` is killed before that, revokes the leases, so
    /// that the next holder does not have to wait until they expire.
    private static func finish(_ job: Job, _ socket: inout MessageSocket) {
        while let messages = socket.receive(GuardRequest.self) { for case .end in messages { return } }
        try? RunStatus(state: .killed, leases: job.leases).write(to: job.statusFile)
        let requests = job.leases.map {
            RevokeRequest($0.key, holder: $0.holder, instance: $0.instance, token: $0.token)
        }
        let done = DispatchSemaphore(value: 0)
        Task.detached {
            try? await withLeaseSource { source in
                switch source {
                case .cluster(let client): _ = try await client.revoke(requests)
                case .store(let store):
                    await self.act(for: job, in: store, releases: true, within: LeaseClient.defaultTimeout)
                }
            }
            done.signal()
        }
        done.wait()
    }
}

extension CommandGuard.Job: GuardMessage {
    func write(to fields: inout MessageFields) {
        self.launch.write(to: &fields)
        fields.add(self.leases.count)
        for grant in self.leases {
            for text in [grant.lease, grant.namespace, grant.holder, grant.instance] { fields.add(text: text) }
            fields.add(optional: grant.model)
            fields.add((grant.token, grant.slot))
        }
        fields.add(self.duration)
        fields.add(optional: self.statusFile)
    }

    init(from fields: inout MessageFields) throws {
        self.launch = try Launch(from: &fields)
        self.leases = try (0..<fields.take(Int.self)).map { _ in try RunStatus.Grant(from: &fields) }
        (self.duration, self.statusFile) = try (fields.take(), fields.takeOptional())
    }
}

extension RunStatus.Grant {
    fileprivate init(from fields: inout MessageFields) throws {
        (self.lease, self.namespace) = try (fields.takeText(), fields.takeText())
        (self.holder, self.instance, self.model) = try (fields.takeText(), fields.takeText(), fields.takeOptional())
        (self.token, self.slot) = try fields.take()
    }
}
