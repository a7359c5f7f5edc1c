import FoundationEssentials
package import Glibc
import HoldfastCProcess
package import HoldfastUtilities

/// Why a guard cannot start or keep a program, with the remedy.
package struct LaunchError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
    init(_ problem: String, _ code: Int32) { self.init("\(problem): \(String(cString: strerror(code)))") }
}

/// Everything that a guard needs to run one program.
package struct Launch: Codable, Sendable {
    /// The surroundings of a program that does not take the place of its supervisor, as the command of `lease run` does.
    package struct Isolation: Codable, Sendable {
        let directory: String?
        let user: String?
        let fileMask: mode_t?
        let fileLimit: rlim_t?

        package init(directory: String? = nil, user: String? = nil, fileMask: mode_t? = nil, fileLimit: rlim_t? = nil) {
            (self.directory, self.user, self.fileMask, self.fileLimit) = (directory, user, fileMask, fileLimit)
        }
    }

    /// The variables that systemd has set for the supervisor itself.
    private static let supervisorVariables = [
        "NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_PIDFDID", "LISTEN_FDS",
        "LISTEN_FDNAMES", "JOURNAL_STREAM",
    ]
    /// The variables of systemd.exec(5) and of a log-in that name paths which only the supervisor's user can use.
    private static let privateVariables = [
        "RUNTIME_DIRECTORY", "STATE_DIRECTORY", "CACHE_DIRECTORY", "LOGS_DIRECTORY", "CONFIGURATION_DIRECTORY",
        "CREDENTIALS_DIRECTORY",
        "MEMORY_PRESSURE_WATCH", "MEMORY_PRESSURE_WRITE", "PIDFILE", "TMPDIR", "XDG_RUNTIME_DIR", "XDG_CACHE_HOME",
        "XDG_CONFIG_HOME",
        "XDG_DATA_HOME", "XDG_STATE_HOME", "DBUS_SESSION_BUS_ADDRESS", "SSH_AUTH_SOCK", "MAIL",
    ]

    /// The arguments as bytes, because they do not have to be UTF-8.
    private let arguments: [Data]
    /// Variables in addition to those of the guard.
    private let environment: [String: String]
    private let isolation: Isolation?
    package var stopping: StopRules.Options
    package let deadlines: ProgramDeadlines?
    let address: FloatingAddress?
    /// Whether the program gets a `NOTIFY_SOCKET` from the guard.
    let usesNotifications: Bool

    /// - Parameter stopTime: the time from the stop signal until SIGKILL. Nil means no limit.
    package init(
        arguments: [[UInt8]],
        environment: [String: String],
        service: ServiceOptions,
        stopTime: Duration?,
        deadlines: ProgramDeadlines?,
        usesNotifications: Bool,
        isolation: Isolation?
    ) {
        self.arguments = arguments.map { Data($0) }
        self.environment = environment
        self.stopping = .init(
            signal: service.stopSignal ?? SIGTERM,
            signalsAll: service.signalsAll,
            timeLimit: stopTime,
            waitsForJobs: isolation == nil
        )
        self.deadlines = deadlines
        self.address = service.floatingAddress
        self.usesNotifications = usesNotifications
        self.isolation = isolation
    }

    package var executable: String { String(decoding: self.arguments[0], as: UTF8.self) }

    /// Changes the guard's environment, and starts the first process.
    func start(notifySocket: String?) throws(LaunchError) -> pid_t {
        var user: String?
        if let isolation = self.isolation { user = try Self.enter(isolation) }
        if let notifySocket { setenv("NOTIFY_SOCKET", notifySocket, 1) }
        for (name, value) in self.environment { setenv(name, value, 1) }
        // A shell starts background jobs with SIGINT and SIGQUIT ignored.
        signal(self.stopping.signal, SIG_DFL)
        let arguments: [UnsafeMutablePointer<CChar>?] =
            self.arguments.map { strdup($0.map { CChar(truncatingIfNeeded: $0) } + [0]) } + [nil]
        var error: Int32 = 0
        let first =
            if self.isolation == nil {
                holdfast_start_command(arguments, close(open("/dev/tty", O_RDONLY | O_NONBLOCK)) == 0, nil, nil)
            } else {
                holdfast_start_command(arguments, false, user, &error)
            }
        guard first < 0 || error != 0 else { return first }
        let code = first < 0 ? errno : error
        wait(nil)
        guard code == EPERM, let user else { throw LaunchError("cannot run \(self.executable)", code) }
        let remedy =
            geteuid() == 0
            ? "the agent's sandbox forbids that; allow CAP_SETUID and CAP_SETGID, as the command 'unit --user root' does"
            : "run the agent as root, or leave out the user"
        throw LaunchError("cannot run \(self.executable) as \(user): \(remedy)")
    }

    /// Sets what the program inherits. Returns its user if that differs from the guard's.
    private static func enter(_ isolation: Isolation) throws(LaunchError) -> String? {
        guard ProcessTree.isAvailable else { throw LaunchError("cannot read /proc/thread-self/children", errno) }
        if let directory = isolation.directory {
            guard chdir(directory) == 0 else { throw LaunchError("cannot use the directory \(directory)", errno) }
            setenv("PWD", FileManager.default.currentDirectoryPath, 1)
        }
        for name in Self.supervisorVariables { unsetenv(name) }
        // A `lease run` in the program must not act as the main process of a unit, which reports a standby as ready.
        setenv("SYSTEMD_EXEC_PID", "\(getpid())", 1)
        if let mask = isolation.fileMask { umask(mask) }
        if let limit = isolation.fileLimit {
            var files = rlimit()
            getrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
            files.rlim_cur = min(limit, files.rlim_max)
            setrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
        }

        guard let name = isolation.user else { return nil }
        guard let user = getpwnam(name) else {
            throw LaunchError("there is no user \(name): create it, or name another one")
        }
        for variable in ["USER", "LOGNAME"] { setenv(variable, name, 1) }
        setenv("HOME", user.pointee.pw_dir, 1)
        setenv("SHELL", user.pointee.pw_shell, 1)
        guard user.pointee.pw_uid != geteuid() else { return nil }
        for variable in Self.privateVariables { unsetenv(variable) }
        // Let the program open its pseudo-terminal as /dev/stdout.
        if isatty(STDOUT_FILENO) == 1 { _ = fchown(STDOUT_FILENO, user.pointee.pw_uid, .max) }
        return name
    }
}
