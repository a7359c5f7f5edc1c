import FoundationEssentials
package import Glibc
import HoldfastCProcess
package import HoldfastExternalPrograms
import HoldfastUtilities

/// Why a guard process cannot start a program or keep it running, and what to do about it.
package struct LaunchError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
    init(_ problem: String, _ code: Int32) { self.init("\(problem): \(String(cString: strerror(code)))") }
}

/// Everything that a guard needs to run one program.
package struct Launch: Sendable {
    /// The working directory, user and limits of a program that does not share them with its supervisor. The command of
    /// `lease run` has no `Isolation`, because it must behave as if the user had started it directly.
    package struct Isolation: Sendable {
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
        "LISTEN_FDNAMES", "FDSTORE", "JOURNAL_STREAM",
    ]
    /// The environment variables, set by systemd or at log-in, with paths that only the supervisor's user can access.
    private static let privateVariables = [
        "RUNTIME_DIRECTORY", "STATE_DIRECTORY", "CACHE_DIRECTORY", "LOGS_DIRECTORY", "CONFIGURATION_DIRECTORY",
        "CREDENTIALS_DIRECTORY",
        "MEMORY_PRESSURE_WATCH", "MEMORY_PRESSURE_WRITE", "PIDFILE", "TMPDIR", "XDG_RUNTIME_DIR", "XDG_CACHE_HOME",
        "XDG_CONFIG_HOME",
        "XDG_DATA_HOME", "XDG_STATE_HOME", "DBUS_SESSION_BUS_ADDRESS", "SSH_AUTH_SOCK", "MAIL",
    ]

    /// The arguments as bytes, because they do not have to be UTF-8.
    private let arguments: [[UInt8]]
    /// The environment variables that the program gets in addition to those of its guard process.
    private let environment: [String: String]
    private let isolation: Isolation?
    private let allowsNewPrivileges: Bool
    let stopping: StopRules.Options
    package let deadlines: ProgramDeadlines?
    let address: FloatingAddress?
    /// Whether the program gets a `NOTIFY_SOCKET` from the guard.
    let usesNotifications: Bool

    package init(
        arguments: [[UInt8]],
        environment: [String: String],
        service: ServiceOptions,
        deadlines: ProgramDeadlines?,
        usesNotifications: Bool,
        isolation: Isolation?
    ) {
        self.arguments = arguments
        self.environment = environment
        self.stopping = .init(
            signal: service.stopSignal ?? SIGTERM,
            signalTo: service.signalTo ?? .server,
            timeLimit: service.stopTimeout,
            waitsForJobs: isolation == nil
        )
        self.allowsNewPrivileges = service.allowsNewPrivileges
        self.deadlines = deadlines
        self.address = service.floatingAddress
        self.usesNotifications = usesNotifications
        self.isolation = isolation
    }

    package var executable: String { String(decoding: self.arguments[0], as: UTF8.self) }

    /// Whether the guard must still set `no_new_privs`. Without `CAP_KILL`, it could not enforce a deadline once `sudo`
    /// has changed the program's user.
    var mustRestrictPrivileges: Bool {
        guard self.deadlines != nil, !self.allowsNewPrivileges else { return false }
        let status: ProcessStatus = .init(of: "self")
        return !status.has(.kill) && status["NoNewPrivs"] != ["1"]
    }

    /// Changes the guard's environment, and starts the first process.
    func start(notifySocket: String?, under order: KillOrder?) throws(LaunchError) -> pid_t {
        var user: Account?
        if let isolation = self.isolation { user = try Self.enter(isolation) }
        if let notifySocket {
            setenv("NOTIFY_SOCKET", notifySocket, 1)
            // This variable announces that the socket stores descriptors, which the guard's socket does not.
            unsetenv("FDSTORE")
        }
        for (name, value) in self.environment { setenv(name, value, 1) }
        if notifySocket != nil, getenv("WATCHDOG_USEC") != nil, getenv("WATCHDOG_PID") == nil,
            WatchdogOwner.isFirstProcess(of: self.arguments.map { String(decoding: $0, as: UTF8.self) })
        {
            holdfast_pass_watchdog_on()
        }
        // Make sure that the program does not inherit its stop signal as ignored. For example, a shell starts
        // background jobs with SIGINT and SIGQUIT ignored.
        signal(self.stopping.signal, SIG_DFL)
        Self.makeNullInputWritable()
        if self.mustRestrictPrivileges {
            guard holdfast_forbid_new_privileges() else {
                throw LaunchError("cannot set no_new_privs; allow prctl in the sandbox, or allow new privileges", errno)
            }
        }
        let arguments: [UnsafeMutablePointer<CChar>?] =
            self.arguments.map { strdup($0.map { CChar(truncatingIfNeeded: $0) } + [0]) } + [nil]
        let trigger = order?.firstTrigger ?? holdfast_trigger(first: -1, second: -1)
        var error: Int32 = 0
        let first =
            if self.isolation == nil {
                holdfast_start_command(
                    arguments,
                    close(open("/dev/tty", O_RDONLY | O_NONBLOCK)) == 0,
                    nil,
                    trigger,
                    nil
                )
            } else {
                withUnsafePointer(to: user?.credentials ?? holdfast_credentials()) {
                    holdfast_start_command(arguments, false, user == nil ? nil : $0, trigger, &error)
                }
            }
        guard first < 0 || error != 0 else { return first }
        let code = first < 0 ? errno : error
        wait(nil)
        if code == ENOENT,
            let problem = interpreterProblem(ofProgram: self.executable, at: possiblePaths(ofProgram: self.executable))
        {
            throw LaunchError(problem)
        }
        guard code == EPERM, let user else { throw LaunchError("cannot run \(self.executable)", code) }
        let remedy =
            geteuid() == 0
            ? "the agent's sandbox forbids that; allow CAP_SETUID and CAP_SETGID, as the command 'unit --user root' does"
            : "run the agent as root, or leave out the user"
        throw LaunchError("cannot run \(self.executable) as \(user.name): \(remedy)")
    }

    /// If standard input is /dev/null, opens it again for both reading and writing. A shell opens it only for reading,
    /// so a search can then tell the program's background jobs from the processes that have inherited this input.
    private static func makeNullInputWritable() {
        guard Inheritance(of: "self", ProcessStatus(of: "self")).readsOnlyNull else { return }
        let null = open("/dev/null", O_RDWR)
        guard null >= 0 else { return }
        dup2(null, STDIN_FILENO)
        close(null)
    }

    /// Applies `isolation` to the guard, so that the program inherits these settings. Returns the program's user if it
    /// differs from the guard's user.
    private static func enter(_ isolation: Isolation) throws(LaunchError) -> Account? {
        guard ProcessTree.isAvailable else { throw LaunchError("cannot read /proc/thread-self/children", errno) }
        if let directory = isolation.directory {
            guard chdir(directory) == 0 else { throw LaunchError("cannot use the directory \(directory)", errno) }
            setenv("PWD", FileManager.default.currentDirectoryPath, 1)
        }
        for name in Self.supervisorVariables { unsetenv(name) }
        // Declare this guard process as the main process of the systemd unit, so that a `lease run` inside the program
        // does not act as the main process. If it did, it would report the program as ready while it is still waiting
        // for its lease.
        setenv("SYSTEMD_EXEC_PID", "\(getpid())", 1)
        if let mask = isolation.fileMask { umask(mask) }
        if let limit = isolation.fileLimit {
            var files = rlimit()
            getrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
            files.rlim_cur = min(limit, files.rlim_max)
            setrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
        }

        guard let name = isolation.user else { return nil }
        guard let user = Account(name) else {
            throw LaunchError("there is no user \(name): create it, or name another one")
        }
        for variable in ["USER", "LOGNAME"] { setenv(variable, user.name, 1) }
        setenv("HOME", user.home, 1)
        setenv("SHELL", user.shell, 1)
        guard user.credentials.user != geteuid() else { return nil }
        for variable in Self.privateVariables { unsetenv(variable) }
        if let store: String = ServiceLease.publicStoreName, store != "kubernetes" {
            setenv("HOLDFAST_LEASE_STORE", store, 1)
            for variable in ["PGPASSWORD", "PGPASSFILE"] { unsetenv(variable) }
        }
        // Make the program's user the owner of the pseudo-terminal, so that the program can open it as /dev/stdout.
        if isatty(STDOUT_FILENO) == 1 { _ = fchown(STDOUT_FILENO, user.credentials.user, .max) }
        return user
    }
}

extension Launch: GuardMessage {
    package func write(to fields: inout MessageFields) {
        fields.add((self.allowsNewPrivileges, self.stopping, self.deadlines, self.usesNotifications))
        fields.add(self.arguments.count)
        for argument in self.arguments { fields.add(bytes: argument) }
        fields.add(self.environment.count)
        for (name, value) in self.environment { for text in [name, value] { fields.add(text: text) } }
        fields.add(optional: self.address?.text)
        if let address: FloatingAddress = self.address { fields.add(text: address.device) }
        fields.add(self.isolation.map { ($0.fileMask, $0.fileLimit) })
        guard let isolation: Isolation = self.isolation else { return }
        for text in [isolation.directory, isolation.user] { fields.add(optional: text) }
    }

    package init(from fields: inout MessageFields) throws {
        (self.allowsNewPrivileges, self.stopping, self.deadlines, self.usesNotifications) = try fields.take()
        self.arguments = try (0..<fields.take(Int.self)).map { _ in try fields.takeBytes() }
        var environment: [String: String] = [:]
        for _ in try 0..<fields.take(Int.self) {
            let name: String = try fields.takeText()
            environment[name] = try fields.takeText()
        }
        self.environment = environment
        self.address = try fields.takeOptional().flatMap { FloatingAddress($0, device: try fields.takeText()) }
        self.isolation = try fields.take((mode_t?, rlim_t?)?.self).map {
            try Isolation(directory: fields.takeOptional(), user: fields.takeOptional(), fileMask: $0, fileLimit: $1)
        }
    }
}

/// The user as which a program runs. Only a guard creates this value, once.
private struct Account {
    let name: String
    let home: String
    let shell: String
    let credentials: holdfast_credentials

    /// Looks up a user by name or by numeric id. A numeric id does not need an entry in passwd(5). Without an entry,
    /// the same number is also used as the id of the user's only group.
    init?(_ text: String) {
        let number = uid_t(text).flatMap { $0 == .max ? nil : $0 }
        if let entry = (getpwnam(text) ?? number.flatMap { getpwuid($0) })?.pointee {
            (self.name, self.home, self.shell) = (
                String(cString: entry.pw_name), String(cString: entry.pw_dir), String(cString: entry.pw_shell)
            )
            self.credentials = .init(user: entry.pw_uid, group: entry.pw_gid, name: strdup(entry.pw_name))
        } else if let number {
            (self.name, self.home, self.shell) = (text, "/", "/bin/sh")
            self.credentials = .init(user: number, group: number, name: nil)
        } else {
            return nil
        }
    }
}
