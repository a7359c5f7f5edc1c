import Dispatch
import Glibc
import HoldfastCAgent
import HoldfastUtilities

/// Distinguishes a closed terminal from a request to reload. Both send SIGHUP. Thread-safe.
///
/// A SIGHUP stops the agent only if the terminal disappears at about the same time. So an agent that has outlived its
/// shell can still be reloaded.
struct TerminalWatch: Sendable {
    private let hadTerminal = !holdfast_ignored_hangups() && Self.hasTerminal
    private let lastSignal = Locked<ContinuousClock.Instant?>(nil)
    private let signals = MonotonicSemaphore()

    private static var hasTerminal: Bool {
        let terminal = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        return terminal >= 0 ? close(terminal) == 0 : errno != ENXIO && errno != EIO
    }

    func recordSignal() {
        self.lastSignal.withLock { $0 = .now }
        self.signals.signal()
    }

    /// Calls `body` on another thread if the agent must stop because its terminal is gone.
    func onHangUp(_ body: @escaping @Sendable () -> Void) {
        guard self.hadTerminal else { return }
        DispatchQueue(label: "terminal").async {
            var lastSeen = ContinuousClock.now
            while Self.hasTerminal {
                lastSeen = .now
                self.signals.wait(upTo: .seconds(2))
            }
            self.signals.wait(upTo: .seconds(1))
            if let signal = self.lastSignal.withLock({ $0 }), signal > lastSeen - .seconds(2) { body() }
        }
    }
}
