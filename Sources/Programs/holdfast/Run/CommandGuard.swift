import CProcess
import CommandLineSupport
import Dispatch
import Glibc
import HoldfastClient
import Processes
import Utilities

/// The process that starts the command of `lease run`, and ends all its processes before the lease ends.
///
/// `lease run` extends the lease, and sends new deadlines after each extension. If it is stopped or loses the lease, the
/// deadlines pass. If it is killed, its socket closes. In both cases, the guard ends the command.
///
/// The command stays in the process group of `lease run`, so that terminals and shells treat it like any other command. The
/// guard has its own session and blocks all signals. It runs on the main thread, and never waits for the network or for
/// its output while the command runs.
struct CommandGuard {
    /// The name of the process. It does not contain "holdfast", so that `pkill holdfast` leaves the guard running.
    static let name = ProcessTree.leaseGuard
    /// The environment variable with the tokens of this run and of all runs around it.
    static let outerTokens = "HOLDFAST_OUTER_TOKENS"

    private let job: GuardMessage.Job
    private var deadlines: GuardMessage.Deadlines
    private let processGroup = getpgrp()
    private var firstProcess: pid_t = 0
    private var outcome = CommandOutcome(termination: nil, isLate: false)
    /// Whether `lease run` has received SIGINT, SIGQUIT or SIGTERM, or a signal has ended the first process.
    private var isInterrupted = false
    /// The processes that have got SIGTERM.
    private var terminated: Set<pid_t> = []
    /// Whether `lease run` has ended.
    private var isAlone = false
    /// Extends the leases while the command has processes that the guard cannot kill.
    private var extensions: Task<Void, any Error>?
    private var hasReportedJobs = false
    private var hasReportedProtected = false

    static func main(socket descriptor: Int32) -> Never {
        holdfast_set_name(Self.name)
        holdfast_adopt_orphans()
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        var socket = MessageSocket(descriptor)
        while let messages = socket.receive(GuardMessage.self) {
            if case .end = messages.first { break }
            guard case .start(let job, let deadlines) = messages.first else { continue }
            var commandGuard = CommandGuard(job, deadlines)
            if commandGuard.start() {
                for message in messages { commandGuard.handle(message) }
                commandGuard.watch(&socket)
            }
            socket.send(commandGuard.outcome)
            commandGuard.finish(&socket)
            break
        }
        Notices.flush()
        _exit(0)
    }

    private init(_ job: GuardMessage.Job, _ deadlines: GuardMessage.Deadlines) {
        self.job = job
        self.deadlines = deadlines
    }

    /// Starts the command. Returns false if that is not possible, or too late.
    private mutating func start() -> Bool {
        self.outcome.isLate = .sinceBoot() >= self.deadlines.terminate
        guard !self.outcome.isLate, let first = self.job.leases.first else { return false }
        setenv("HOLDFAST_LEASE", first.lease, 1)
        setenv("HOLDFAST_HOLDER", first.holder, 1)
        setenv("HOLDFAST_TOKEN", "\(first.token)", 1)
        let tokens = self.job.leases.map { "\($0.token)" }.joined(separator: " ")
        setenv("HOLDFAST_TOKENS", tokens, 1)
        setenv(Self.outerTokens, getenv(Self.outerTokens).map { "\(String(cString: $0)) \(tokens)" } ?? tokens, 1)
        setenv("HOLDFAST_SLOT", "\(first.slot)", 1)
        self.firstProcess = holdfast_start_command(self.job.arguments.map { strdup($0) } + [nil], nil)
        if self.firstProcess < 0 { Notices.print("\(CommandError("cannot start the command", errno: errno))") }
        return self.firstProcess > 0
    }

    /// Returns when the last process of the command has ended.
    private mutating func watch(_ socket: inout MessageSocket) {
        var events = [holdfast_child_events(), socket.descriptor].map {
            pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
        }
        // Look for processes of other users often at first, because most commands start them early. The time-out of `poll`
        // also has to be short, because it does not count the time while the machine is suspended.
        var checks = ExponentialBackoff(first: .milliseconds(20), longest: .milliseconds(500))
        var kills = ExponentialBackoff(first: .milliseconds(1), longest: .milliseconds(50))
        while self.reap() {
            // An interrupted script does not end its background jobs, and these jobs ignore SIGINT.
            if self.isInterrupted, self.outcome.termination != nil { self.terminate() }
            let untilDeadline = (self.outcome.isLate ? self.deadlines.kill : self.deadlines.terminate) - .sinceBoot()
            let timeout = min(checks.next(), untilDeadline > .zero ? untilDeadline : kills.next())
            poll(&events, self.isAlone ? 1 : 2, Int32(timeout.wholeMilliseconds + 1))
            _ = readBytes(from: events[0].fd)
            if !self.isAlone, events[1].revents != 0 {
                let messages = socket.receive(GuardMessage.self)
                self.isAlone = messages == nil
                for message in messages ?? [.deadlines(.init(terminate: .zero, kill: .zero))] { self.handle(message) }
            }
            self.enforceDeadlines()
        }
    }

    /// Reaps the children that have ended. Returns whether any are left.
    private mutating func reap() -> Bool {
        let (hasChildren, termination) = ProcessTree.reap(watching: self.firstProcess)
        if self.outcome.termination == nil {
            self.outcome.termination = termination
            if case .signalled = termination { self.isInterrupted = true }
        }
        return hasChildren
    }

    private mutating func handle(_ message: GuardMessage) {
        // If only background jobs are left, the exit status of the first process must not hide their interruption.
        if case .signal(let number, _) = message, [SIGINT, SIGTERM].contains(number),
            self.outcome.termination == .exited(0)
        {
            self.outcome.termination = .signalled(number)
        }
        switch message {
        case .start, .end: break
        case .deadlines(let new):
            // After SIGTERM was sent, an extension no longer postpones SIGKILL.
            if !self.outcome.isLate || new.kill < self.deadlines.kill { self.deadlines = new }
        case .signal(SIGTERM, _):
            (self.isInterrupted, self.terminated) = (true, [])
            self.terminate()
        case .signal(let number, let isForGroup):
            let isForAll = number == SIGINT || number == SIGQUIT
            let hasFirstEnded = self.outcome.termination != nil
            for process in ProcessTree.descendants() where !(isForGroup && process.group == self.processGroup) {
                if isForAll || (hasFirstEnded ? process.isChild : process.id == self.firstProcess) {
                    kill(process.id, number)
                }
            }
            if isForAll { self.isInterrupted = true }
        }
    }

    /// Sends SIGTERM to all processes. Later calls send it only to new orphans, because other new processes may be cleaning up
    /// for their parent.
    private mutating func terminate() {
        let isFirst = self.terminated.isEmpty
        for process in ProcessTree.descendants()
        where (isFirst || process.isChild) && self.terminated.insert(process.id).inserted {
            process.requestEnd()
        }
    }

    private mutating func enforceDeadlines() {
        let (processes, now) = (ProcessTree.descendants(), Uptime.sinceBoot())
        if now >= self.deadlines.terminate { self.outcome.isLate = true }
        if now >= self.deadlines.kill {
            for process in processes { process.forceEnd() }
        } else if self.outcome.isLate {
            self.terminate()
        }
        if case .exited = self.outcome.termination, self.terminated.isEmpty,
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
    private func finish(_ socket: inout MessageSocket) {
        self.extensions?.cancel()
        while let messages = socket.receive(GuardMessage.self) { for case .end in messages { return } }
        try? RunStatus(state: .killed, leases: self.job.leases).write(to: self.job.statusFile)
        let requests = self.job.leases.map {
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
