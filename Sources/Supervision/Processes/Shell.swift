import Glibc

/// What `/proc` shows about a process that is a shell.
struct Shell {
    /// The signals that a shell catches even if its script has no trap.
    private let caughtWithoutTrap: SignalSet
    private let caught: SignalSet
    private let ignored: SignalSet
    private let pending: SignalSet
    /// How often the shell has gone to sleep (its voluntary context switches). Nil unless it now waits for the end of a
    /// command.
    private let waitCount: Int?

    /// Returns nil unless `name` is the file name of a known shell.
    init?(name: String, caught: SignalSet, ignored: SignalSet = [], pending: SignalSet = [], waitCount: Int? = nil) {
        // The name can end with a version, as in ksh93 and zsh-5.9.
        switch name.filter(\.isLetter) {
        case "sh", "ash", "bash", "dash": self.caughtWithoutTrap = [SIGINT, SIGWINCH]
        case "zsh": self.caughtWithoutTrap = [SIGINT, SIGWINCH, SIGHUP]
        case "ksh", "mksh": self.caughtWithoutTrap = caught
        default: return nil
        }
        (self.caught, self.ignored, self.pending, self.waitCount) = (caught, ignored, pending, waitCount)
    }

    /// Whether the shell is known to act on this signal, by running a trap or by ending.
    func handles(_ signal: Int32) -> Bool { self.caught.contains(signal) && !self.caughtWithoutTrap.contains(signal) }

    /// Whether the shell may have a trap for this signal.
    func catches(_ signal: Int32) -> Bool { self.caught.contains(signal) }

    /// Whether the shell would keep waiting for its command after this signal, even if its script has no trap for the
    /// signal.
    func swallows(_ signal: Int32) -> Bool {
        signal == SIGINT || self.ignores(signal) || self.catches(signal) && !self.handles(signal)
    }

    func ignores(_ signal: Int32) -> Bool { self.ignored.contains(signal) }

    /// Whether the shell seems to have received this signal since the snapshot `earlier`. Call this only if the shell
    /// still has the same children.
    ///
    /// A shell that waits for a command sleeps until that command ends or a signal arrives. So if the shell has woken
    /// up while its commands still run, it has probably received a signal.
    func hasReceived(_ signal: Int32, since earlier: Shell) -> Bool {
        let hasWokenUp = earlier.waitCount != nil && self.waitCount != earlier.waitCount
        return self.pending.contains(signal) || self.caught.contains(signal) && hasWokenUp
    }
}

/// A set of signals, as `/proc/PID/status` shows it.
struct SignalSet: ExpressibleByArrayLiteral {
    private let bits: UInt64

    init(arrayLiteral signals: Int32...) { self.bits = signals.reduce(0) { $0 | 1 << ($1 - 1) } }

    init(hexadecimal text: String?) { self.bits = text.flatMap { UInt64($0, radix: 16) } ?? 0 }

    func contains(_ signal: Int32) -> Bool { self.bits >> (signal - 1) & 1 == 1 }
}
