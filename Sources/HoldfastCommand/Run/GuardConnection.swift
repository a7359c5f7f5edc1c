import Glibc
import HoldfastCProcess
import HoldfastCommandLine
import HoldfastProcesses
import HoldfastUtilities

/// The connection from `lease run` to its guard (see `CommandGuard`). This type starts that process and sends messages
/// to it. Thread-safe.
struct GuardConnection: Sendable {
    private let socket: MessageSocket
    /// The children that this process had before it started the guard. They do not belong to the command. For example,
    /// a shell with background jobs may have replaced itself with `holdfast`.
    private let otherChildren: Set<pid_t>
    /// The thread that sends the messages. Run each task on it that a change of a lease or a signal wakes up, because
    /// the command can use up the limit of processes. Swift's pool would then delay both the task and its waker.
    let thread = SerialThread(name: "to guard")
    private let reads = SerialThread(name: "from guard")
    /// Work on this thread runs only after the guard process has ended, because its first closure waits for that.
    private let afterGuard = SerialThread(name: "after guard")

    /// Forks the guard. Call this before starting any thread. Also call it before opening any file or connection, so
    /// that the command inherits only the file descriptors that the user has passed to `lease run`.
    init() throws {
        guard ProcessTree.isAvailable else {
            throw CommandError(
                "cannot find the processes of a command: mount /proc, and use a kernel with CONFIG_PROC_CHILDREN"
            )
        }
        self.otherChildren = Set(ProcessTree().map(\.id))
        holdfast_adopt_orphans()
        signal(SIGCHLD, SIG_DFL)
        guard let (own, other) = socketPair() else { throw CommandError("cannot create a socket", errno: errno) }
        defer { close(other) }
        self.socket = MessageSocket(own)
        var (all, previous): (sigset_t, sigset_t) = (.init(), .init())
        sigfillset(&all)
        pthread_sigmask(SIG_SETMASK, &all, &previous)
        let (process, problem): (pid_t, Int32) = (holdfast_fork(), errno)
        if process == 0 {
            close(own)
            CommandGuard.main(socket: other)
        }
        pthread_sigmask(SIG_SETMASK, &previous, nil)
        guard process > 0 else { throw CommandError("cannot start the process \(CommandGuard.name)", errno: problem) }
        guard [self.thread, self.reads, self.afterGuard, Notices.thread].allSatisfy({ $0.start() }) else {
            throw CommandError("cannot start a thread", errno: EAGAIN)
        }
        self.afterGuard.async { Self.reap(until: process) }
    }

    func start(_ job: CommandGuard.Job) { self.thread.async { self.socket.send(job) } }

    /// Sends a message without blocking.
    func send(_ message: GuardRequest) { self.thread.async { self.socket.send(message) } }

    /// Waits until all processes of the command have ended, even if the task is cancelled. Returns `nil` if the guard
    /// was killed. `onReport` receives the reports of the guard on another thread.
    func outcome(onReport: @escaping @Sendable (GuardReport) -> Void) async -> ProgramOutcome? {
        await withCheckedContinuation { continuation in
            self.reads.async {
                var socket = self.socket
                var notifySocket: String?
                while let reports = socket.receive(GuardReport.self) {
                    for report in reports {
                        onReport(report)
                        if case .started(_, let path) = report { notifySocket = path }
                        if case .ended(let outcome) = report { return continuation.resume(returning: outcome) }
                    }
                }
                self.afterGuard.async { [notifySocket] in
                    ProcessTree.killAll(except: self.otherChildren, onReport: onReport)
                    NotifySocket.remove(notifySocket)
                    continuation.resume(returning: nil)
                }
            }
        }
    }

    /// Ends the guard. Call this after `outcome`, or if no command was started.
    func end() async {
        self.send(.end)
        await withCheckedContinuation { continuation in self.afterGuard.async { continuation.resume() } }
    }

    /// Reaps all children until `process` has ended, and sends SIGCONT to `process` whenever it is suspended. As
    /// process 1 of a container, `lease run` also has to reap the orphans of other processes.
    private static func reap(until process: pid_t) {
        while true {
            var status: Int32 = 0
            let child = waitpid(-1, &status, WUNTRACED)
            if child < 0, errno != EINTR { return }
            guard child == process else { continue }
            let isStopped = status & 0xFF == 0x7F
            if isStopped { kill(child, SIGCONT) } else { return }
        }
    }
}
