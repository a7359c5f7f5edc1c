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
    /// The keys of the notifications that are forwarded from any process of the command. `MAINPID` and `NOTIFYACCESS`
    /// are missing, because `lease run` must stay the main process. So is `FDSTORE`, because a stored socket or lock
    /// would outlive the lease.
    private static let commonKeys: Set = [
        "READY", "RELOADING", "MONOTONIC_USEC", "STATUS", "ERRNO", "BUSERROR", "VARLINKERROR", "EXIT_STATUS",
        "EXTEND_TIMEOUT_USEC", "RESTART_RESET",
    ]
    private static let watchdogKeys: Set = ["WATCHDOG", "WATCHDOG_USEC"]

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
    /// Whether systemd was told that the unit is stopping.
    let hasAnnouncedStop: Locked<Bool> = .init(false)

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
        self.handle(.notification("READY=1", isFromFirst: true))
    }

    func handle(_ report: GuardReport) {
        switch report {
        case .started:
            self.phase.withLock { $0 = .starting(until: .sinceBoot() + (self.startTime ?? Self.defaultStartTime)) }
            self.notifier.notify(.status("holding the lease"))
        case .late, .ended:
            self.phase.withLock { $0 = .ending }
            self.notifier.notify(.watchdog, .status("giving up the lease"))
        case .protected, .denied: break
        case .survivor: self.notifier.notify(.status(report.warning(lease: nil) ?? ""))
        case .notification(let text, let isFromFirst):
            let keys = self.forwardedKeys(isFromFirst: isFromFirst)
            let lines = ServiceMessage.lines(of: text).filter { keys.contains(String($0.prefix { $0 != "=" })) }
            if ServiceMessage.parse(text).contains(where: { $0 == .ready || $0 == .watchdog }) { self.endStart() }
            let forwarded = lines.joined(separator: "\n")
            for message in ServiceMessage.parse(forwarded) { self.handle(message) }
            if !lines.isEmpty { self.notifier.forward(forwarded) }
        }
    }

    /// systemd takes each forwarded message for one of the main process. A child, such as a server that a job starts
    /// and stops, must not make systemd end the whole unit. But the unit's watchdog may be meant for a server that a
    /// shell has started.
    private func forwardedKeys(isFromFirst: Bool) -> Set<String> {
        var keys = Self.commonKeys
        // After `STOPPING=1`, systemd sends no signal. A run that has lost its lease needs one to end its wait.
        if isFromFirst, self.phase.withLock({ $0 }) != .ending { keys.insert("STOPPING") }
        if isFromFirst || self.notifier.watchdogTimeout != nil { keys.formUnion(Self.watchdogKeys) }
        if self.awaitsProbe.withLock({ $0 }) { keys.remove("READY") }
        return keys
    }

    private func endStart() {
        guard case .starting = self.phase.withLock({ $0 }) else { return }
        self.phase.withLock { $0 = .running }
        self.notifier.notify(.watchdog)
    }

    private func handle(_ message: ServiceMessage) {
        switch (message, self.phase.withLock { $0 }) {
        case (.extendTimeout(let time), .starting(let limit)):
            self.phase.withLock { $0 = .starting(until: max(limit, .sinceBoot() + time)) }
        case (.stopping, _): self.hasAnnouncedStop.withLock { $0 = true }
        case (.watchdogTime(let time), _):
            self.watchdogTime.withLock { $0 = time == .zero ? nil : max(time, .milliseconds(10)) }
        default: break
        }
    }
}
