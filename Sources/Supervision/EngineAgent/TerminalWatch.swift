import DependencyEngine
import Glibc
import HoldfastCAgent
import HoldfastUtilities

/// Tells a closed terminal from a request to reload, which both send SIGHUP. Thread-safe.
///
/// The terminal must disappear at about the time of the signal. So an agent that has outlived its shell can still be reloaded.
struct TerminalWatch: Sendable {
    private let hadTerminal = !holdfast_ignored_hangups() && Self.hasTerminal
    private let lastSignal = Locked<ContinuousClock.Instant?>(nil)

    private static var hasTerminal: Bool {
        let terminal = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        return terminal >= 0 ? close(terminal) == 0 : errno != ENXIO && errno != EIO
    }

    func recordSignal() { self.lastSignal.withLock { $0 = .now } }

    /// Waits until the terminal is gone, and returns whether the agent must stop.
    func waitForHangUp() async throws -> Bool {
        guard self.hadTerminal else { return false }
        var lastSeen = ContinuousClock.now
        while Self.hasTerminal {
            lastSeen = .now
            try await EngineClock.real.sleep(for: .milliseconds(500))
        }
        try await EngineClock.real.sleep(for: .seconds(1))
        return self.lastSignal.withLock { $0 }.map { $0 > lastSeen - .seconds(2) } ?? false
    }
}
