import FoundationEssentials
import Glibc
import HoldfastCProcess
import HoldfastCWorkerGuard
import HoldfastProcesses
import HoldfastUtilities

/// The entry point of the helper process that starts external programs for an agent. Do not call it.
@_cdecl("holdfast_run_guard_starter")
public func _runGuardStarter(socket: Int32) {
    var starter = GuardStarter(socket: socket)
    starter.run()
    _exit(0)
}

/// The starter: a single-threaded process that forks a guard for each program. Forking lets all guards share most of
/// their memory.
///
/// If a guard is killed, the starter adopts the guard's processes and kills them. The starter keeps the guard's socket
/// open until then. So when that socket closes, the agent can be sure that no process is left.
struct GuardStarter {
    static let guardName = "worker-guard"
    /// The maximum size of an encoded `Launch`, in bytes. It must fit into the default buffer of a socket.
    static let largestRequest = 192 << 10

    /// The socket on which the agent sends requests, or -1 once the agent has closed it.
    private var requests: Int32
    /// The socket of each guard.
    private var guards: [pid_t: Int32] = [:]
    private var socketsOfKilledGuards: [Int32] = []

    init(socket: Int32) {
        holdfast_set_name(HOLDFAST_GUARD_STARTER)
        holdfast_adopt_orphans()
        // Leave the terminal's session. Ctrl-C must reach only the agent, which then stops the programs in order.
        setsid()
        for number in Int32(1)...64 { signal(number, SIG_DFL) }
        let null = open("/dev/null", O_RDWR)
        for stream in STDIN_FILENO...STDERR_FILENO { dup2(null, stream) }
        self.requests = closeDescriptors(except: socket)
        Self.fillRuntimeCaches()
    }

    /// Runs the code of a guard process once, before the first guard is forked. The first use of a type fills caches in
    /// Swift's runtime. If these caches are filled before the fork, all guards share their memory.
    private static func fillRuntimeCaches() {
        // No program has an empty name, so this runs a guard's code without starting anything.
        let launch = Launch(
            arguments: [[]],
            environment: [:],
            service: ServiceOptions(stopSignal: nil, signalTo: nil, stopTimeout: nil),
            deadlines: nil,
            usesNotifications: false,
            isolation: .init()
        )
        var nowhere = MessageSocket(-1)
        GuardedProgram.run(launch, supervisor: &nowhere)
        _ = FileManager.default.currentDirectoryPath.utf8CString
        _ = ServiceMessage.parse("READY=1")
    }

    /// Returns when the agent has closed its socket, and all programs have ended.
    mutating func run() {
        let childEvents = holdfast_child_events()
        while self.requests >= 0 || !self.guards.isEmpty || !self.socketsOfKilledGuards.isEmpty {
            var events = [childEvents, self.requests].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            poll(&events, 2, self.socketsOfKilledGuards.isEmpty ? -1 : 20)
            if events[0].revents != 0 {
                _ = readBytes(from: childEvents)
                self.reap()
            }
            if !self.socketsOfKilledGuards.isEmpty { self.killOrphans() }
            if events[1].revents != 0 { self.startGuard() }
        }
    }

    private mutating func startGuard() {
        var attachments = holdfast_attachments()
        let request = [UInt8](unsafeUninitializedCapacity: Self.largestRequest) { bytes, count in
            count = min(
                max(holdfast_receive_message(self.requests, bytes.baseAddress, bytes.count, &attachments), 0),
                bytes.count
            )
        }
        guard !request.isEmpty else {
            close(exchange(&self.requests, with: -1))
            return
        }
        let (socket, output, errors) = attachments.descriptors
        defer { for stream in [output, errors] { close(stream) } }
        let launch = Launch(bytes: request)
        // If the request has arrived without its file descriptors, report the error "too many open files". That is the
        // cause, because the kernel drops a message's descriptors if the receiver has reached its limit of open files.
        errno = EMFILE
        switch errors < 0 ? -1 : holdfast_fork() {
        case 0:
            if let launch { Self.runGuard(launch, socket: socket, output: output, errors: errors) }
            _exit(0)
        case -1:
            let error = ProgramError("cannot start the process \(Self.guardName)", errno)
            MessageSocket(socket).send(GuardReport.ended(ProgramOutcome(error: error.description)))
            close(socket)
        case let process: self.guards[process] = socket
        }
    }

    /// The main function of a forked guard process, which runs one program. If the agent is killed, the socket closes,
    /// and the guard kills the program.
    private static func runGuard(_ launch: Launch, socket: Int32, output: Int32, errors: Int32) {
        let starter = getppid()
        holdfast_become_guard(Self.guardName)
        holdfast_set_name(Self.guardName)
        dup2(output, STDOUT_FILENO)
        dup2(errors, STDERR_FILENO)
        // Make the output pipes accessible to all users. The program may run as another user, and must still be able to
        // open them as /dev/stdout and /dev/stderr.
        for stream in [output, errors] where isatty(stream) == 0 { fchmod(stream, 0o666) }
        var agent = MessageSocket(closeDescriptors(except: socket))
        // In a terminal, give the program a pipe as its standard input, and keep that pipe open. Some file watchers
        // exit at the end of their input. With the terminal as their input, programs would wait for the user. With a
        // socket, bash would read ~/.bashrc as it does for a remote log-in.
        var input: [Int32] = [-1, -1]
        if isatty(STDOUT_FILENO) == 1, holdfast_pipe(&input) == 0 {
            dup2(input[0], STDIN_FILENO)
            close(input[0])
        }
        GuardedProgram.run(launch, supervisor: &agent) { program in
            // Stop the program if this guard's parent, the starter process, has ended. Without the starter, nothing
            // would end the program if the guard were killed too. The agent then restarts the program under a new
            // starter.
            guard getppid() != starter else { return }
            program.fail("\(launch.executable) was stopped, because the process \(HOLDFAST_GUARD_STARTER) was killed")
        }
    }

    /// Reaps the children that have ended. Sends SIGCONT to suspended guards, because they must be able to stop their
    /// programs on time.
    private mutating func reap() {
        var status: Int32 = 0
        while case let child = waitpid(-1, &status, WNOHANG | WUNTRACED), child > 0 {
            let isStopped = status & 0xFF == 0x7F
            if isStopped {
                kill(child, SIGCONT)
            } else if let socket = self.guards.removeValue(forKey: child) {
                if status == 0 { close(socket) } else { self.socketsOfKilledGuards.append(socket) }
            }
        }
    }

    private mutating func killOrphans() {
        guard !ProcessTree.kill(except: Set(self.guards.keys)) else { return }
        for socket in exchange(&self.socketsOfKilledGuards, with: []) { close(socket) }
    }
}
