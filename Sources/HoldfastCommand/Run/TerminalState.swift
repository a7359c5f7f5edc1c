import Glibc

/// The state of the terminal before the command started. A killed editor or shell cannot restore this state itself.
struct TerminalState {
    private var modes = termios()

    /// Returns nil unless standard output is a terminal, and this process is in its foreground.
    init?() {
        guard tcgetpgrp(STDOUT_FILENO) == getpgrp(), tcgetattr(STDOUT_FILENO, &self.modes) == 0 else { return nil }
    }

    /// Makes this process's group the foreground job of the terminal again. Does nothing if another running job is in
    /// the foreground.
    func restore(includingModes: Bool) {
        let foreground = tcgetpgrp(STDOUT_FILENO)
        guard foreground == getpgrp() || foreground > 0 && kill(-foreground, 0) < 0 && errno == ESRCH else { return }
        signal(SIGTTOU, SIG_IGN)
        tcsetpgrp(STDOUT_FILENO, getpgrp())
        if includingModes { tcsetattr(STDOUT_FILENO, TCSANOW, [self.modes]) }
    }
}
