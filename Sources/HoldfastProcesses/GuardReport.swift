import FoundationEssentials
package import Glibc
package import HoldfastExternalPrograms
package import HoldfastUtilities

/// A message from a supervisor (an agent or `lease run`) to the guard process that has started a program.
package enum GuardRequest: BitwiseCopyable, Sendable {
    case event(StopRules.Event)
    /// Asks the guard to send a signal to the program's first process. Only the guard, as its parent, can be sure that
    /// the process id has not been reused.
    case signal(Int32)
    /// `lease run` has received a signal. If `isForGroup` is true, all processes in its process group have received it
    /// too.
    case received(Int32, isForGroup: Bool)
    /// `lease run` holds no leases any more, so the guard can end.
    case end
}

/// A message from a guard to its supervisor, which is an agent or `lease run`.
package enum GuardReport: Sendable {
    /// The program's first process has started. If the guard is killed later, the supervisor must remove the file at
    /// `notifySocket`.
    case started(pid_t, notifySocket: String?)
    /// The text of a message of sd_notify(3), and whether the program's first process has sent it.
    case notification(String, isFromFirst: Bool)
    /// The program's lease was not extended in time, so the guard is stopping the program.
    case late
    /// The guard may not send signals to this process, because it runs as another user. Reported only once.
    case protected(process: String)
    /// The guard has killed this set-ID process, because it kept running without its privileges.
    case denied(process: String)
    /// This process still runs after SIGKILL. Reported only once.
    case survivor(process: String)
    /// No process of the program is left.
    case ended(ProgramOutcome)

    /// The text for the user if the report is about a process that the guard cannot end, or had to kill.
    ///
    /// - Parameter lease: the state of the program's leases, or nil if it has none.
    package func warning(lease: ProgramDeadlines.LeaseState?) -> String? {
        switch (self, lease) {
        case (.protected(let process), nil):
            "cannot send signals to \(process), which runs as another user: run Holdfast as root or as that user"
        case (.protected(let process), _):
            "cannot send signals to \(process), which runs as another user. The lease is extended until this process exits, "
                + "but the process continues if the lease is lost. Run Holdfast as root or as that user to avoid this"
        case (.denied(let process), _):
            "killed \(process), which has run for ten seconds without its set-ID privileges: grant them with allow-new-privileges"
        case (.survivor(let process), nil): "\(process) cannot be killed"
        case (.survivor(let process), .held):
            "\(process) cannot be killed, so the lease is not released: stop this process or power off the host, "
                + "and only then run 'holdfast lease revoke'"
        case (.survivor(let process), _):
            "\(process) cannot be killed, and its lease was revoked or lost, so another host may run the service too: "
                + "stop this process or power off this host"
        default: nil
        }
    }
}

/// How a program has ended.
package struct ProgramOutcome: Sendable {
    /// How the first process has ended. Nil if the program was not started.
    package var termination: Termination?
    /// How long the first process has run.
    package var runTime = Duration.zero
    /// Whether a deadline for stopping the program, which comes from its lease, passed while any of its processes still
    /// ran.
    package var isLate = false
    /// Whether the guard has forbidden new privileges, which can be the cause of a failure.
    package var isRestricted: Bool = false
    /// Set if the guard had to kill processes.
    package var kill: StopRules.Kill?
    /// The name of a process that was still running when the first one had ended by itself.
    package var leftBehind: String?
    /// Why the program could not be started, or why its guard had to stop it.
    package var error: String?

    package init(error: String? = nil) { self.error = error }

    /// The advice after a failure of a restricted program, with the option as its user writes it.
    package func adviceOnPrivileges(option: String) -> String? {
        self.isRestricted ? "if it needs sudo, sendmail or a file capability, use \(option)" : nil
    }

    /// The outcome of a program whose guard was killed, which `problem` describes. If the program had to stop for
    /// its lease, the cause is the guard's own `KillOrder`. The outcome is then the same as after a kill by the guard.
    package static func withoutGuard(_ problem: String, deadlines: ProgramDeadlines?, now: Uptime) -> ProgramOutcome {
        guard let deadlines, now >= deadlines.stop else { return ProgramOutcome(error: problem) }
        var outcome = ProgramOutcome()
        (outcome.termination, outcome.isLate, outcome.kill) = (.signalled(SIGKILL), true, .init(cause: .deadline))
        return outcome
    }
}

/// One end of the socket between a guard and its supervisor. Each message is a line of Base64. The methods block.
package struct MessageSocket: Sendable {
    package let descriptor: Int32
    private var unread: [UInt8] = []

    package init(_ descriptor: Int32) { self.descriptor = descriptor }

    /// Sends a message. Does nothing if the other process has ended.
    package func send(_ message: some GuardMessage) {
        var bytes = Data(message.bytes).base64EncodedData() + [UInt8(ascii: "\n")]
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes {
                Glibc.send(self.descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            guard count > 0 else { return }
            bytes = bytes.dropFirst(count)
        }
    }

    /// Whether a complete message has already been read.
    var hasMessage: Bool { self.unread.contains(UInt8(ascii: "\n")) }

    /// Returns up to `limit` complete messages. If none is buffered, first reads from the socket once. Returns `nil` if
    /// the other process has ended.
    package mutating func receive<Message: GuardMessage>(_: Message.Type, limit: Int = .max) -> [Message]? {
        if !self.hasMessage {
            guard let bytes = readBytes(from: self.descriptor) else { return nil }
            self.unread += bytes
        }
        var lines = self.unread.split(separator: UInt8(ascii: "\n"), maxSplits: limit, omittingEmptySubsequences: false)
        self.unread = Array(lines.removeLast())
        return lines.compactMap { Message(line: $0) }
    }

    /// Waits for the next message. Returns nil if it has another type, or if the other process has ended.
    package mutating func receiveOne<Message: GuardMessage>(_: Message.Type) -> Message? {
        while !self.hasMessage {
            guard let bytes = readBytes(from: self.descriptor) else { return nil }
            self.unread += bytes
        }
        return self.receive(Message.self, limit: 1)?.first
    }
}
