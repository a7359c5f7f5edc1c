import FoundationEssentials
import Glibc
import HoldfastClient
import HoldfastProcesses
import HoldfastSystemd
import HoldfastUtilities

/// Sends the messages that systemd expects from the main process of a unit, on behalf of the command. Thread-safe.
///
/// While another holder has the lease, the unit is reported as ready. Whenever the command cannot notify systemd's
/// watchdog, for example before it has started, this type does so instead.
struct UnitReporter: Sendable {
    private enum Phase: Equatable {
        case waiting
        /// The command has sent neither `READY=1` nor `WATCHDOG=1` yet. It must send one of them before `until`.
        case starting(until: Uptime)
        case running
        /// The command has ended, or its guard process is stopping it because the lease is about to end.
        case ending
    }

    /// The default of systemd's `TimeoutStartSec=`.
    private static let defaultStartTime = Duration.seconds(90)
    /// The keys of systemd notifications that are not forwarded from the command to systemd. `lease run` must stay the
    /// unit's main process, and it does not forward file descriptors.
    private static let droppedKeys = ["MAINPID", "BARRIER", "FD", "NOTIFYACCESS"]

    /// Whether this process is the main process of a systemd unit. Nil if that is not known.
    static let isMainProcess = ProcessInfo.processInfo.environment["SYSTEMD_EXEC_PID"].map {
        $0 == "\(getpid())"
    }

    private let notifier = ServiceNotifier()
    private let startTime: Duration?
    private let isProbed: Bool
    private let awaitsProbe: Locked<Bool>
    private let phase = Locked(Phase.waiting)
    private let watchdogTime: Locked<Duration?>

    /// Returns nil if no service manager expects messages from this process.
    ///
    /// - Parameter startTime: the unit fails if the command sends nothing for this long. If this is nil, only the
    ///   unit's watchdog detects such a command.
    /// - Parameter isProbed: whether a probe decides when the command is ready, and enforces `startTime`.
    init?(startTime: Duration?, isProbed: Bool = false) {
        guard getenv("NOTIFY_SOCKET") != nil, Self.isMainProcess != false else { return nil }
        self.startTime = startTime
        self.isProbed = isProbed
        self.awaitsProbe = Locked(isProbed)
        self.watchdogTime = Locked(self.notifier.watchdogTimeout)
    }

    /// Keeps notifying systemd's watchdog until the task is cancelled.
    func run() async throws {
        while true {
            let watchdogTime = self.watchdogTime.withLock { $0 }
            switch self.phase.withLock({ $0 }) {
            case .running: break
            case .starting(let limit) where limit < .sinceBoot():
                if self.startTime != nil, !self.isProbed {
                    Notices.print("the command was not ready within --start-timeout")
                    return self.notifier.forward("WATCHDOG=trigger")
                }
            default: if watchdogTime != nil { self.notifier.notify(.watchdog) }
            }
            try await Task.sleep(for: min(watchdogTime ?? .seconds(4), Duration.seconds(4)) / 4, clock: .continuous)
        }
    }

    func waits(_ text: String, _ reason: WaitReason) {
        self.notifier.notify(.status(text))
        if reason.hasHolder { self.notifier.notify(.ready) }
    }

    func probeSucceeded() {
        self.awaitsProbe.withLock { $0 = false }
        self.handle(.notification("READY=1"))
    }

    func handle(_ report: GuardReport) {
        switch report {
        case .started:
            self.phase.withLock { $0 = .starting(until: .sinceBoot() + (self.startTime ?? Self.defaultStartTime)) }
            self.notifier.notify(.status("holding the lease"))
        case .late, .ended:
            self.phase.withLock { $0 = .ending }
            self.notifier.notify(.watchdog, .status("giving up the lease"))
        case .protected: break
        case .survivor: self.notifier.notify(.status(report.warning(lease: nil) ?? ""))
        case .notification(let text):
            for message in ServiceMessage.parse(text) { self.handle(message) }
            let dropped = Self.droppedKeys + (self.awaitsProbe.withLock { $0 } ? ["READY"] : [])
            let lines = text.split(separator: "\n").filter { line in !dropped.contains { line.hasPrefix($0) } }
            if !lines.isEmpty { self.notifier.forward(lines.joined(separator: "\n")) }
        }
    }

    private func handle(_ message: ServiceMessage) {
        switch (message, self.phase.withLock { $0 }) {
        case (.ready, .starting), (.watchdog, .starting):
            self.phase.withLock { $0 = .running }
            self.notifier.notify(.watchdog)
        case (.extendTimeout(let time), .starting(let limit)):
            self.phase.withLock { $0 = .starting(until: max(limit, .sinceBoot() + time)) }
        case (.watchdogTime(let time), _):
            self.watchdogTime.withLock { $0 = time == .zero ? nil : max(time, .milliseconds(10)) }
        default: break
        }
    }
}
