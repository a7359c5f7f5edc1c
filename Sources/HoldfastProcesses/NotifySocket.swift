import Glibc
import HoldfastCProcess

/// One line of a message of sd_notify(3).
package enum ServiceMessage: Equatable, Sendable {
    case ready, stopping, watchdog, watchdogTrigger
    case status(String)
    /// The program sets a new timeout for its watchdog. Zero turns the watchdog off.
    case watchdogTime(Duration)
    case extendTimeout(Duration)

    /// Splits a message into lines, as systemd does.
    package static func lines(of text: String) -> [String] {
        text.utf8.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
            .map { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns the lines that Holdfast understands.
    package static func parse(_ text: String) -> [ServiceMessage] {
        Self.lines(of: text).compactMap { line in
            let key = line.prefix { $0 != "=" }
            let value = line.dropFirst(key.count + 1)
            // Longer times than a year could cause an overflow in timers.
            let time: Duration? = UInt64(value).map { min(.microseconds($0), .seconds(31_536_000)) }
            return switch (key, value) {
            case ("READY", "1"): .ready
            case ("STOPPING", "1"): .stopping
            case ("WATCHDOG", "1"): .watchdog
            case ("WATCHDOG", "trigger"): .watchdogTrigger
            case ("STATUS", _): .status(String(value))
            case ("WATCHDOG_USEC", _): time.map(Self.watchdogTime)
            case ("EXTEND_TIMEOUT_USEC", _): time.map(Self.extendTimeout)
            default: nil
            }
        }
    }
}

/// The socket on which a guard receives the sd_notify(3) messages of its program.
///
/// The socket has a path, because some programs cannot use an abstract address. All users can reach the socket, because
/// many programs change their user.
package struct NotifySocket {
    /// The maximum size of a message in bytes, which is the same as in systemd.
    private static let largestMessage = 4_096

    let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    let path: String

    /// Binds the socket in a new directory. Returns nil and sets `errno` if that fails.
    init?() {
        var isOn: Int32 = 1
        setsockopt(self.descriptor, SOL_SOCKET, SO_PASSCRED, &isOn, socklen_t(MemoryLayout<Int32>.size))
        // Try the directories from these environment variables only after /tmp and /dev/shm. The program may run as
        // another user, who often cannot enter them.
        let own: [String] = ["RUNTIME_DIRECTORY", "TMPDIR"].compactMap { (name: String) in
            getenv(name).map { String(cString: $0) }
        }
        for parent in ["/tmp", "/dev/shm"] + own where parent.utf8.count < 80 {
            guard let directory = mkdtemp(strdup("\(parent)/holdfast-XXXXXX")) else { continue }
            let path = "\(String(cString: directory))/notify"
            var address = sockaddr_un()
            address.sun_family = sa_family_t(AF_UNIX)
            withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
            let result = withUnsafeBytes(of: address) { [descriptor] in
                bind(descriptor, $0.bindMemory(to: sockaddr.self).baseAddress, socklen_t($0.count))
            }
            if result == 0, chmod(path, 0o666) == 0, chmod(directory, 0o755) == 0 {
                protectFromCleaning(String(cString: directory))
                self.path = path
                return
            }
            Self.remove(path)
        }
        return nil
    }

    /// Removes a socket's file and directory.
    package static func remove(_ path: String?) {
        guard let path else { return }
        unlink(path)
        rmdir(String(path.dropLast("/notify".count)))
    }

    /// Reads one message. Returns nil if it is too large or a barrier, or if its sender does not belong to the program.
    func receive(firstProcess: pid_t?, others: some Sequence<Descendant>) -> (text: String, isFromFirst: Bool)? {
        var (bytes, sender) = ([UInt8](repeating: 0, count: Self.largestMessage), holdfast_attachments())
        let count = holdfast_receive_message(self.descriptor, &bytes, Self.largestMessage, &sender)
        // Close any descriptors that came with the message. `systemd-notify` sends one, and waits until the receiver
        // has closed it.
        for descriptor in [sender.descriptors.0, sender.descriptors.1, sender.descriptors.2] where descriptor >= 0 {
            close(descriptor)
        }
        // When `systemd-notify` runs as root, it sends the id of its parent process instead of its own. If it is the
        // first process, that parent is this guard.
        let isFromFirst = sender.process == firstProcess || sender.process == getpid()
        guard (1...Self.largestMessage).contains(count), isFromFirst || Self.isAmong(others, sender) else { return nil }
        let text = String(decoding: bytes[..<count].prefix { $0 != 0 }, as: UTF8.self)
        return ServiceMessage.lines(of: text).contains("BARRIER=1") ? nil : (text, isFromFirst)
    }

    private static func isAmong(_ processes: some Sequence<Descendant>, _ sender: holdfast_attachments) -> Bool {
        var users: Set<uid_t?> = [getuid()]
        for process in processes {
            if process.id == sender.process { return true }
            users.insert(process.user)
        }
        // If the sender has already ended, it cannot be found among the program's processes, and only its user is
        // known. Accept the message if one of the program's processes runs as that user. This is safe, because such a
        // user could also control the program with signals.
        return sender.process > 0 && kill(sender.process, 0) < 0 && errno == ESRCH && users.contains(sender.user)
    }
}
