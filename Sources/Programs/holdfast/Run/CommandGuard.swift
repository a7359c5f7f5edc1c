import Dispatch
import Glibc
import HoldfastCProcess
import HoldfastClient
import HoldfastCommandLineSupport
import HoldfastProcesses
import HoldfastUtilities

/// The process that starts the command of `lease run`, and ends all its processes before the lease ends.
///
/// `lease run` extends the lease, and sends new deadlines after each extension. If it is stopped or loses the lease, the
/// deadlines pass. If it is killed, its socket closes. In both cases, the guard ends the command.
///
/// In a terminal, the command stays in the process group of `lease run`, so that shells treat it like any other command.
/// The guard has its own session and blocks all signals. It runs on the main thread, and never waits for the network or for
/// its output while the command runs.
struct CommandGuard {
    /// The name of the process. It does not contain "holdfast", so that `pkill holdfast` leaves the guard running.
    static let name = ProcessTree.leaseGuard

    private let job: GuardMessage.Job
    private var program: GuardedProgram
    /// Extends the leases while the command has processes that the guard cannot kill.
    private var extensions: Task<Void, any Error>?
    private var deadlineFile: DeadlineFile?
    private var hasReportedJobs = false
    private var hasReportedProtected = false

    static func main(socket descriptor: Int32) -> Never {
        holdfast_set_name(Self.name)
        holdfast_adopt_orphans()
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        var socket = MessageSocket(descriptor)
        while let messages = socket.receive(GuardMessage.self) {
            if case .end = messages.first { break }
            guard case .start(let job) = messages.first else { continue }
            if var commandGuard = CommandGuard(job, socket) {
                commandGuard.watch(after: messages)
                socket = commandGuard.program.supervisor
            }
            Self.finish(job, &socket)
            break
        }
        Notices.flush()
        _exit(0)
    }

    /// Starts the command. Returns nil if that is not possible, or too late.
    private init?(_ job: GuardMessage.Job, _ socket: MessageSocket) {
        self.job = job
        // The watchdog of `lease run` applies to the command.
        if getenv("WATCHDOG_PID").map({ atoi($0) }) == getppid() { unsetenv("WATCHDOG_PID") }
        // A shell starts background jobs with SIGINT and SIGQUIT ignored.
        signal(job.launch.stopping.signal, SIG_DFL)
        let hasTerminal = close(open("/dev/tty", O_RDONLY | O_NONBLOCK)) == 0
        var deadlineFile: DeadlineFile?
        let program = GuardedProgram(job.launch, supervisor: socket) { arguments in
            if let path = job.deadlineFile, let deadlines = job.launch.deadlines {
                deadlineFile = try DeadlineFile(path: path, deadline: deadlines.kill)
                setenv("HOLDFAST_DEADLINE_FILE", realpath(path, nil).map { String(cString: $0) } ?? path, 1)
            }
            let first = holdfast_start_command(arguments, hasTerminal, nil, nil)
            guard first > 0 else { throw CommandError("cannot start the command", errno: errno) }
            return first
        }
        guard let program else { return nil }
        self.program = program
        self.deadlineFile = deadlineFile
    }

    /// Returns when the last process of the command has ended.
    private mutating func watch(after earlier: [GuardMessage]) {
        for message in earlier { self.handle(message) }
        while let messages = self.program.next(GuardMessage.self) {
            for message in messages { self.handle(message) }
            if self.deadlineFile?.isDeleted == true { self.program.handle(.stop) }
            if let time = self.program.rules.killTime { self.deadlineFile?.update(time) }
            if let processes = self.program.searchResult { self.check(processes) }
        }
        self.extensions?.cancel()
    }

    private mutating func handle(_ message: GuardMessage) {
        switch message {
        case .start, .end: break
        case .deadlines(let new): self.program.handle(.deadlines(new))
        case .signal(let number, let isForGroup):
            let isStop = number == SIGTERM || number == self.job.launch.stopping.signal && !isForGroup
            // If only background jobs are left, the exit status of the first process must not hide their interruption.
            if isStop || number == SIGINT, self.program.outcome.termination == .exited(0) {
                self.program.outcome.termination = .signalled(number)
            }
            if isStop { self.program.handle(.stop) } else { self.pass(number, isForGroup: isForGroup) }
        }
    }

    /// Passes a signal on to the processes that would have received it without `lease run`.
    private mutating func pass(_ number: Int32, isForGroup: Bool) {
        let isInterrupt = [SIGINT, SIGQUIT, SIGABRT].contains(number)
        let isForAll = isInterrupt && (isForGroup || self.job.launch.stopping.signalsAll)
        let hasFirstEnded = self.program.outcome.termination != nil
        let processes = Array(self.program.processes.prefix { isForAll || $0.isChild })
        for process in processes where !(isForGroup && process.group == self.program.supervisorGroup) {
            if isForAll || (hasFirstEnded ? process.isChild : process.id == self.program.firstProcess) {
                kill(process.id, number)
            }
        }
        // An interrupted script does not end its background jobs, and these jobs ignore SIGINT.
        if isInterrupt { self.program.handle(.interrupted) }
    }

    /// Tells the user about background jobs, and extends the leases for processes that the guard cannot kill.
    private mutating func check(_ processes: [Descendant]) {
        if case .exited = self.program.outcome.termination, !self.program.rules.isStopping,
            let rest = processes.first(where: { !$0.isZombie }),
            !exchange(&self.hasReportedJobs, with: true), isatty(STDERR_FILENO) == 1
        {
            Notices.print("holding the lease until the command's background process \(rest) has ended")
        }
        guard let protected = processes.first(where: \.isProtected) else {
            self.extensions.take()?.cancel()
            return
        }
        if !exchange(&self.hasReportedProtected, with: true) {
            Notices.print(
                "warning: cannot send signals to \(protected), which runs as another user. The lease is extended until this "
                    + "process ends, but the process continues if the lease is lost. Run holdfast as the same user to avoid this"
            )
        }
        guard self.extensions == nil else { return }
        self.extensions = Task.detached { [job] in
            while true {
                // This fails while the configuration file cannot be read.
                try? await Self.extend(job)
                try await Task.sleep(for: job.duration / 8, clock: .continuous)
            }
        }
    }

    // MARK: Leases

    /// Extends the leases until the task is cancelled. So they stay held even if `lease run` is stopped or killed.
    private static func extend(_ job: GuardMessage.Job) async throws {
        try await withClient { client in
            while true {
                let requests = job.leases.map {
                    ClaimRequest($0.key, holder: $0.holder, instance: $0.instance, token: $0.token, for: job.duration)
                }
                _ = try? await client.extend(requests, timeout: min(job.duration / 4, LeaseClient.defaultTimeout))
                try await Task.sleep(for: job.duration / 8, clock: .continuous)
            }
        }
    }

    /// Waits until `lease run` has released its leases. If it is killed before that, revokes them, so that the next holder does
    /// not have to wait until they expire.
    private static func finish(_ job: GuardMessage.Job, _ socket: inout MessageSocket) {
        while let messages = socket.receive(GuardMessage.self) { for case .end in messages { return } }
        try? RunStatus(state: .killed, leases: job.leases).write(to: job.statusFile)
        guard !DeadlineFile.exists(job.deadlineFile) else { return }
        let requests = job.leases.map {
            RevokeRequest($0.key, holder: $0.holder, instance: $0.instance, token: $0.token)
        }
        let done = DispatchSemaphore(value: 0)
        Task.detached {
            _ = try? await withClient { try await $0.revoke(requests) }
            done.signal()
        }
        done.wait()
    }
}
