import Glibc
import HoldfastCProcess
import HoldfastCWorkerGuard
import HoldfastProcesses

/// The process between an agent and one program. It adopts the program's orphans, and ends only after the last of them.
///
/// The agent sends it events for the `StopRules`. If the agent is killed, the socket closes, and the guard kills the program.
struct WorkerGuard: Codable {
    enum Request: Codable {
        case event(StopRules.Event)
        /// A signal for the first process. Only its parent knows whether the id still refers to that process.
        case signal(Int32)
    }

    /// The name of the process.
    static let name = "worker-guard"

    let launch: GuardedProgram.Launch
    let executable: String
    let directory: String?
    let user: String?
    var fileMask = holdfast_initial_umask()
    var fileLimit = holdfast_initial_file_limit()

    /// Runs the program in a process that `GuardStarter` has forked. Returns when its last process has ended.
    func run(socket: Int32, output: Int32, errors: Int32) {
        let starter = getppid()
        holdfast_become_guard(Self.name)
        holdfast_set_name(Self.name)
        holdfast_adopt_orphans()
        dup2(output, STDOUT_FILENO)
        dup2(errors, STDERR_FILENO)
        let agent = MessageSocket(closeDescriptors(except: socket))
        let user: String?
        do { user = try self.prepareEnvironment() } catch {
            return agent.send(GuardReport.ended(ProgramOutcome(error: error.description)))
        }
        var program = GuardedProgram(self.launch, supervisor: agent) { arguments in
            var error: Int32 = 0
            let first = holdfast_start_command(arguments, false, user, &error)
            guard first < 0 || error != 0 else { return first }
            let code = first < 0 ? errno : error
            wait(nil)
            guard code == EPERM, let name = user else {
                throw ProgramError("cannot run \(self.executable)", code)
            }
            let remedy =
                geteuid() == 0
                ? "the agent's sandbox forbids that; allow CAP_SETUID and CAP_SETGID, as the command 'unit --user root' does"
                : "run the agent as root, or leave out the user"
            throw ProgramError(description: "cannot run \(self.executable) as \(name): \(remedy)")
        }
        while let requests = program?.next(Request.self) {
            for request in requests {
                switch request {
                case .event(let event): program?.handle(event)
                case .signal(let number):
                    if let program, program.outcome.termination == nil { kill(program.firstProcess, number) }
                }
            }
            // Without the starter, the program could outlive a killed guard. The agent restarts it under a new one.
            if getppid() != starter, program?.rules.isStopping == false {
                program?.outcome.error =
                    "\(self.executable) was stopped, because the process \(HOLDFAST_GUARD_STARTER) was killed"
                program?.handle(.stop)
            }
        }
    }

    /// Sets what the program inherits. Returns its user if that differs from the agent's.
    private func prepareEnvironment() throws(ProgramError) -> String? {
        guard ProcessTree.isAvailable else { throw ProgramError("cannot read /proc/thread-self/children", errno) }
        if let directory = self.directory, chdir(directory) != 0 {
            throw ProgramError("cannot use the directory \(directory)", errno)
        }
        for name in GuardedProgram.supervisorVariables { unsetenv(name) }
        // A `lease run` in the program must not act as the main process of a unit, which reports a standby as ready.
        setenv("SYSTEMD_EXEC_PID", "\(getpid())", 1)
        umask(self.fileMask)
        var files = rlimit()
        getrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
        files.rlim_cur = min(self.fileLimit, files.rlim_max)
        setrlimit(Int32(RLIMIT_NOFILE.rawValue), &files)
        // Let the program open /dev/stdout and /dev/stderr after it has changed its user.
        for stream in [STDOUT_FILENO, STDERR_FILENO] { fchmod(stream, 0o666) }

        guard let name = self.user else { return nil }
        guard let user = getpwnam(name) else {
            throw ProgramError(description: "there is no user \(name): create it, or name another one")
        }
        for variable in ["USER", "LOGNAME"] { setenv(variable, name, 1) }
        setenv("HOME", user.pointee.pw_dir, 1)
        setenv("SHELL", user.pointee.pw_shell, 1)
        return user.pointee.pw_uid == geteuid() ? nil : name
    }
}
