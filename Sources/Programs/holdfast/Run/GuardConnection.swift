import CProcess
import CommandLineSupport
import Dispatch
import FoundationEssentials
import Glibc
import Processes
import Utilities

/// A message from `lease run` to its `CommandGuard`.
enum GuardMessage: Codable {
    /// When the processes of the command get SIGTERM and SIGKILL, unless a later message postpones this.
    struct Deadlines: Codable {
        var terminate: Uptime
        var kill: Uptime
    }

    /// A command with the leases that were granted for it.
    struct Job: Codable {
        /// The arguments as C strings, because they can contain bytes that are not UTF-8.
        var arguments: [[CChar]]
        var leases: [RunStatus.Grant]
        var duration: Duration
        var statusFile: String?
    }

    case start(Job, Deadlines)
    case deadlines(Deadlines)
    /// `lease run` has received a signal. If `isForGroup` is true, all processes in its process group have received it too.
    case signal(Int32, isForGroup: Bool)
    /// `lease run` holds no leases any more, so the guard can end.
    case end
}

/// The only message from a `CommandGuard` to `lease run`. It is sent when no process of the command is left.
struct CommandOutcome: Codable {
    /// How the first process has ended. Nil if the command was not started.
    var termination: Termination?
    /// Whether a deadline had passed before all processes had ended.
    var isLate: Bool
}

/// One end of the socket between `lease run` and its guard. Each message is a line of JSON. The methods block.
struct MessageSocket {
    let descriptor: Int32
    private var unread: [UInt8] = []

    init(_ descriptor: Int32) { self.descriptor = descriptor }

    /// Sends a message. Does nothing if the other process has ended.
    func send(_ message: some Encodable) {
        var bytes = ((try? JSONEncoder().encode(message)) ?? Data()) + [UInt8(ascii: "\n")]
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes {
                Glibc.send(self.descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            guard count > 0 else { return }
            bytes = bytes.dropFirst(count)
        }
    }

    /// Reads once, and returns the messages that are now complete. Returns `nil` if the other process has ended.
    mutating func receive<Message: Decodable>(_: Message.Type) -> [Message]? {
        guard let bytes = readBytes(from: self.descriptor) else { return nil }
        self.unread += bytes
        guard bytes.contains(UInt8(ascii: "\n")) else { return [] }
        var lines = self.unread.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        self.unread = Array(lines.removeLast())
        return lines.compactMap { try? JSONDecoder().decode(Message.self, from: Data($0)) }
    }
}

/// Starts the process of a `CommandGuard`, and sends messages to it. Thread-safe.
struct GuardConnection: Sendable {
    private let socket: MessageSocket
    /// The children that this process had before, for example because a shell has replaced itself with `holdfast`.
    private let otherChildren: Set<pid_t>
    private let writes = DispatchQueue(label: "messages to the guard")
    /// The first job of this queue runs until the guard has ended.
    private let afterGuard = DispatchQueue(label: "waiting for the guard")

    /// Starts the guard. Call this before opening any file or connection, so that the command inherits only the user's
    /// descriptors.
    init() throws {
        guard ProcessTree.isAvailable else {
            throw CommandError(
                "cannot find the processes of a command: mount /proc, and use a kernel with CONFIG_PROC_CHILDREN"
            )
        }
        self.otherChildren = Set(ProcessTree.descendants().map(\.id))
        holdfast_adopt_orphans()
        signal(SIGCHLD, SIG_DFL)
        var ends: [Int32] = [0, 0]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &ends) == 0 else {
            throw CommandError("cannot create a socket", errno: errno)
        }
        // Avoid the numbers of the standard streams, which are free if the user has closed them.
        let (own, other) = (fcntl(ends[0], F_DUPFD_CLOEXEC, 3), fcntl(ends[1], F_DUPFD, 3))
        for end in ends { close(end) }
        defer { close(other) }
        self.socket = MessageSocket(own)

        var (attributes, signals, process) = (posix_spawnattr_t(), sigset_t(), pid_t())
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        sigfillset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
        let arguments = [strdup(CommandGuard.name), strdup("\(other)"), nil]
        defer { for argument in arguments { free(argument) } }
        let error = posix_spawn(&process, "/proc/thread-self/exe", nil, &attributes, arguments, environ)
        guard error == 0 else { throw CommandError("cannot start the process \(CommandGuard.name)", errno: error) }
        self.afterGuard.async { [process] in Self.reap(until: process) }
    }

    /// Sends a message without blocking.
    func send(_ message: GuardMessage) { self.writes.async { self.socket.send(message) } }

    /// Waits until all processes of the command have ended, even if the task is cancelled. Returns `nil` if the guard was
    /// killed.
    func outcome() async -> CommandOutcome? {
        await withCheckedContinuation { continuation in
            DispatchQueue(label: "waiting for the outcome").async {
                var socket = self.socket
                let outcome = socket.receive(CommandOutcome.self)?.first
                if outcome == nil { self.afterGuard.sync { ProcessTree.killAll(except: self.otherChildren) } }
                continuation.resume(returning: outcome)
            }
        }
    }

    /// Ends the guard. Call this after `outcome`, or if no command was started.
    func end() async {
        self.send(.end)
        await withCheckedContinuation { continuation in self.afterGuard.async { continuation.resume() } }
    }

    /// Reaps all children until `process` has ended, and continues `process` whenever it is stopped. As process 1 of a
    /// container, `lease run` also has to reap the orphans of other processes.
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
