import Glibc

/// What `/proc` shows about a process that is a shell.
struct Shell {
    /// The signals that a shell catches even if its script has no trap.
    private let caughtWithoutTrap: SignalSet
    private let caught: SignalSet

    /// Returns nil unless `name` is the file name of a known shell.
    init?(name: String, caught: SignalSet) {
        // The name can end with a version, as in ksh93 and zsh-5.9.
        switch name.filter(\.isLetter) {
        case "sh", "ash", "bash", "dash": self.caughtWithoutTrap = [SIGINT, SIGWINCH]
        case "zsh": self.caughtWithoutTrap = [SIGINT, SIGWINCH, SIGHUP]
        case "ksh", "mksh": self.caughtWithoutTrap = caught
        default: return nil
        }
        self.caught = caught
    }

    /// Whether the shell is known to act on this signal, by running a trap or by ending.
    func handles(_ signal: Int32) -> Bool { self.caught.contains(signal) && !self.caughtWithoutTrap.contains(signal) }

    /// Whether the shell may have a trap for this signal.
    func catches(_ signal: Int32) -> Bool { self.caught.contains(signal) }

    /// Whether the shell catches every signal that would end it, as bash does if its script has an `EXIT` trap.
    var hasExitTrap: Bool { self.catches(SIGVTALRM) }
}

/// A set of signals, as `/proc/PID/status` shows it.
struct SignalSet: ExpressibleByArrayLiteral {
    private let bits: UInt64

    init(arrayLiteral signals: Int32...) { self.bits = signals.reduce(0) { $0 | 1 << ($1 - 1) } }

    init(hexadecimal text: String?) { self.bits = text.flatMap { UInt64($0, radix: 16) } ?? 0 }

    func contains(_ signal: Int32) -> Bool { self.bits >> (signal - 1) & 1 == 1 }
}
