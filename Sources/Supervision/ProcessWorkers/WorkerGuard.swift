import CProcess
import CWorkerGuard
import FoundationEssentials
import Glibc
import Processes
import Utilities

/// The entry point of a guard process. Do not call it.
@_cdecl("holdfast_run_worker_guard")
public func runWorkerGuard() {
    guard let text = getenv(WorkerGuard.variable),
        let program = try? JSONDecoder().decode(Program.self, from: Data(String(cString: text).utf8))
    else { _exit(EX_USAGE) }
    _exit(WorkerGuard(program).run())
}

/// The process between an agent and one program. It adopts the program's orphans, and ends only after the last of them.
///
/// | descriptor | content |
/// |---|---|
/// | standard input | any byte asks the program to stop. At the end of the input, for example if the agent is killed, the guard kills it |
/// | standard output | both output streams of the program |
/// | standard error | first `PID=` or `ERROR=`, and then the program's messages of sd_notify(3) |
struct WorkerGuard {
    /// The environment variable with the `Program`. It is not an argument, so that `pkill -f` for the program does not match the guard.
    static let variable = "HOLDFAST_GUARDED_PROGRAM"
    /// After the end of the first process, others such as `tee` get this time to end without a signal.
    private static let signalDelay = Duration.milliseconds(100)
    /// If the first process ends by itself, the others are killed after this time.
    private static let killDelay = Duration.seconds(2)

    private let program: Program
    private let requests = fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3)
    private let messages = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3)
    private let notifications = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)

    init(_ program: Program) { self.program = program }

    /// Returns the exit status of the program's first process, as a shell would.
    func run() -> Int32 {
        self.prepareProcess()
        let directory = self.listen()
        defer { if let directory { try? FileManager.default.removeItem(atPath: directory) } }
        guard let first = self.start() else { return EXIT_FAILURE }
        defer { ProcessTree.killAll() }
        return (self.watch(first) ?? .signalled(SIGKILL)).exitStatus
    }

    private func prepareProcess() {
        var signals = sigset_t()
        sigfillset(&signals)
        sigprocmask(SIG_SETMASK, &signals, nil)
        holdfast_set_name(HOLDFAST_WORKER_GUARD)
        holdfast_adopt_orphans()
        _ = fcntl(self.messages, F_SETFL, O_NONBLOCK)
        dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO)
        dup2(STDOUT_FILENO, STDERR_FILENO)
        // systemd has set these variables for the agent.
        for name in [
            "NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES",
            "JOURNAL_STREAM",
        ] { unsetenv(name) }
        unsetenv(Self.variable)
    }

    /// Binds the socket for notifications in a new private directory, and returns that. Some libraries cannot use an abstract address.
    private func listen() -> String? {
        for parent in [getenv("TMPDIR").map { String(cString: $0) }, "/tmp", "/dev/shm"] {
            var address = sockaddr_un()
            guard let parent, parent.utf8.count < 80, let created = mkdtemp(strdup("\(parent)/worker-XXXXXX")) else {
                continue
            }
            let directory = String(cString: created)
            address.sun_family = sa_family_t(AF_UNIX)
            withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: "\(directory)/notify".utf8) }
            _ = withUnsafeBytes(of: address) {
                bind(self.notifications, $0.bindMemory(to: sockaddr.self).baseAddress, socklen_t($0.count))
            }
            setenv("NOTIFY_SOCKET", "\(directory)/notify", 1)
            return directory
        }
        return nil
    }

    private func start() -> pid_t? {
        func fail(_ problem: String, _ code: Int32) -> pid_t? {
            self.send("ERROR=\(problem): \(String(cString: strerror(code)))".utf8)
            return nil
        }
        guard ProcessTree.isAvailable else { return fail("cannot read /proc/thread-self/children", errno) }
        if let directory = self.program.directory, chdir(directory) != 0 {
            return fail("cannot use the directory \(directory)", errno)
        }
        for (name, value) in self.program.environment { setenv(name, value, 1) }
        var error: Int32 = 0
        let first = holdfast_start_command(
            ([self.program.executable] + self.program.arguments).map { strdup($0) } + [nil],
            &error
        )
        guard first > 0, error == 0 else {
            defer { wait(nil) }
            return fail("cannot run \(self.program.executable)", first > 0 ? error : errno)
        }
        self.send("PID=\(first)".utf8)
        return first
    }

    /// Returns how the first process has ended, as soon as all processes have ended or must be killed.
    private func watch(_ first: pid_t) -> Termination? {
        var events = [holdfast_child_events(), self.notifications, self.requests].map {
            pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
        }
        var end: (termination: Termination, time: Uptime)?
        var (isStopping, signalled) = (false, Set<pid_t>())
        while true {
            let (hasChildren, termination) = ProcessTree.reap(watching: first)
            end = end ?? termination.map { ($0, .sinceBoot()) }
            let elapsed = end.map { Uptime.sinceBoot() - $0.time } ?? .zero
            guard hasChildren, isStopping || elapsed < Self.killDelay else { return end?.termination }
            if isStopping || end != nil {
                // Signal only direct children, because a server usually stops its own processes in a certain order.
                for process in ProcessTree.descendants()
                where process.id == first || process.isChild && elapsed >= Self.signalDelay {
                    if signalled.insert(process.id).inserted {
                        process.requestEnd(with: self.program.stopSignal.number)
                    }
                }
            }
            poll(&events, 3, end == nil ? -1 : 50)
            _ = readBytes(from: events[0].fd)
            // Reading also closes the descriptors in a message, which `systemd-notify` waits for.
            if events[1].revents != 0, let message = readBytes(from: self.notifications) { self.send(message) }
            guard events[2].revents != 0 else { continue }
            guard readBytes(from: self.requests) != nil else { return nil }
            isStopping = true
        }
    }

    /// Sends a message to the agent, or drops it if the agent does not read.
    private func send(_ message: some Collection<UInt8>) {
        let line = Array(message.prefix(Int(PIPE_BUF) - 1)) + [UInt8(ascii: "\n")]
        _ = write(self.messages, line, line.count)
    }
}
