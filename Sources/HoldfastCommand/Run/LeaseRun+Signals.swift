import ArgumentParser
import Glibc
import HoldfastCProcess
import HoldfastClient
import HoldfastCommandLine
import HoldfastProcesses
import HoldfastSystemd
import HoldfastUtilities

// How the process of `lease run` reacts to signals, and how it ends.
extension LeaseRun {
    /// How far `lease run` has got. The stage determines what a signal does.
    enum Stage {
        /// `lease run` waits for the cluster to grant or revoke a lease. A signal ends `lease run` itself.
        case waiting
        case interrupted(by: Int32)
        /// The command runs, and signals are passed on to it. `isStopping` is true once a signal has asked `lease run`
        /// to end.
        case running(isStopping: Bool)
        /// A process of the command has survived SIGKILL, so `lease run` keeps its leases. A second request to end
        /// makes it exit without releasing them.
        case blocked(isStopping: Bool)
    }

    /// Carries out the command and exits. Returns if the arguments are not valid, or ask for help. The caller must then
    /// parse them with all commands, which takes longer, but gives the right messages.
    ///
    /// Call this before the process has started any thread.
    @MainActor static func runIfValid(_ arguments: [String]) async {
        let commandGuard: Result<GuardConnection, any Error> = Result { try GuardConnection() }
        // Connect while the arguments are parsed. After an error, `withClient` tries again and reports it.
        let client: Task<LeaseClient?, Never> = Task.detached {
            guard case .success = commandGuard, let client = try? LeaseClient(.loadForCommand()) else { return nil }
            client.beginConnecting()
            return client
        }
        // Wait for the guard's exit before each return. In a container, an orphaned guard could remain a zombie.
        let endGuard: @Sendable () async -> Void = { await (try? commandGuard.get())?.end() }
        guard let command: LeaseRun = try? Self.parse(arguments) else { return await endGuard() }
        let termination: Termination = await command.outcome(commandGuard, client)
        await endGuard()
        _exit(command.exitStatus(after: termination))
    }

    /// Only `runIfValid` runs this command, because the guard must be forked first.
    func run() throws { throw ValidationError("write: holdfast lease run NAME -- COMMAND") }

    /// Returns the exit status, or ends this process with a signal.
    private func exitStatus(after termination: Termination) -> Int32 {
        Notices.flush()
        // End this process with the signal that has ended the command. Otherwise, a shell would continue its loop after
        // Ctrl-C, and systemd would not report a clean stop.
        if case .signalled(let number) = termination, [SIGINT, SIGTERM, SIGHUP].contains(number) {
            // Process 1 (as in a container) cannot kill itself with a signal. If it is the main process of a systemd
            // unit, exit with 0 instead. systemd would count the usual status 143 (128 + SIGTERM) as a failure.
            if getpid() == 1, UnitReporter.isMainProcess == true { return ExitStatus.success }
            signal(number, SIG_DFL)
            // Send the signal to the current thread. Another thread could handle it too late, after the process has
            // begun to exit.
            var none = sigset_t()
            sigemptyset(&none)
            pthread_sigmask(SIG_SETMASK, &none, nil)
            raise(number)
        }
        return termination.exitStatus
    }

    /// Ends this process while a process of the command still runs. The guard keeps extending the leases if it can.
    func exitWithoutRelease() -> Never {
        Notices.print("exiting without releasing the lease, because a process of the command is still running")
        Notices.flush()
        _exit(ExitStatus.failure)
    }

    /// Writes the status file, and prints the reason if there is one.
    func report(_ status: RunStatus) {
        if let reason = status.reason, !(self.quiet && status.state == .busy) { Notices.print(reason) }
        do { try status.write(to: self.statusFile) } catch { Notices.print("\(error)") }
    }

    /// Why this host could not run the command now, and the exit status for that problem. A host with a problem must
    /// not take the lease from another host.
    var hostProblem: (reason: String, status: Int32)? {
        if let name = String(validating: self.command[0], as: UTF8.self) {
            let paths = possiblePaths(ofProgram: name)
            // Use the same exit statuses as a shell.
            guard paths.contains(where: isExecutableFile) else {
                return paths.contains { access($0, F_OK) == 0 }
                    ? ("cannot execute \(name): check its permissions", 126) : ("command not found: \(name)", 127)
            }
            if let problem = interpreterProblem(ofProgram: name, at: paths) { return (problem, 127) }
        }
        return self.service.hostProblem.map { ($0, ExitStatus.failure) }
    }

    /// Claims the leases and runs the command. Returns how this process must end.
    private func outcome(_ commandGuard: Result<GuardConnection, any Error>, _ client: Task<LeaseClient?, Never>) async
        -> Termination
    {
        do {
            try RunStatus(state: .waiting, reason: "the cluster has not answered yet").write(to: self.statusFile)
        } catch {
            Terminal.printError("\(error)")
            return .exited(ExitStatus.failure)
        }
        if let (reason, status) = self.hostProblem {
            self.report(RunStatus(state: .failed, reason: reason))
            return .exited(status)
        }
        let stage = Locked(Stage.waiting)
        do {
            let commandGuard = try commandGuard.get()
            let signals = try self.signals()
            let unit = UnitReporter(startTime: self.startTimeout?.duration, isProbed: self.probe != nil)
            Task { try? await unit?.run() }
            let run = Task {
                try await withLeaseSource(using: client.value) { try await self.run($0, commandGuard, unit, stage) }
            }
            Task(executorPreference: commandGuard.thread) {
                for await (number, isForGroup) in signals {
                    let current = stage.withLock { stage in
                        let endsWait = self.endsWait(number, isForGroup: isForGroup)
                        if case .running(let isStopping) = stage {
                            commandGuard.send(.received(number, isForGroup: isForGroup))
                            stage = .running(isStopping: isStopping || endsWait && number != SIGHUP)
                        }
                        if case .blocked(let isStopping) = stage, endsWait, number != SIGHUP {
                            if isStopping { self.exitWithoutRelease() }
                            stage = .blocked(isStopping: true)
                        }
                        if case .waiting = stage, endsWait { stage = .interrupted(by: number) }
                        return stage
                    }
                    if case .interrupted = current { run.cancel() }
                    // There is nothing to reload while `lease run` waits for the lease. Confirm the reload anyway,
                    // because systemd waits for that in a unit with `Type=notify-reload`.
                    if case .waiting = current { await ServiceNotifier().reloading {} }
                }
            }
            let termination = try await run.value
            if case .interrupted(let number) = stage.withLock({ $0 }) { return .signalled(number) }
            return termination
        } catch {
            if case .interrupted(let number) = stage.withLock({ $0 }) {
                self.report(RunStatus(state: .interrupted))
                return .signalled(number)
            }
            let status = ExitStatus.after(error)
            self.report(RunStatus(state: status == ExitStatus.held ? .busy : .failed, reason: "\(error)"))
            return .exited(status)
        }
    }

    /// Whether this signal ends `lease run` while the command has not started yet.
    private func endsWait(_ number: Int32, isForGroup: Bool) -> Bool {
        if [SIGINT, SIGQUIT, SIGTERM, SIGABRT].contains(number) || number == self.stopSignalNumber && !isForGroup {
            return true
        }
        // In a systemd unit, SIGHUP asks for a reload, and not for a stop.
        return number == SIGHUP && UnitReporter.isMainProcess != true
    }

    /// Installs handlers for the signals that are meant for the command, and returns a stream of the received signals.
    /// See `GuardRequest.received`.
    private func signals() throws -> AsyncStream<(number: Int32, isForGroup: Bool)> {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw CommandError("cannot create a pipe", errno: errno) }
        signal(SIGPIPE, SIG_IGN)
        var numbers = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGABRT]
        // Also handle the command's stop signal, unless that signal has its own meaning for this process.
        if ![SIGCHLD, SIGCONT, SIGTSTP, SIGTTIN, SIGTTOU, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP].contains(
            self.stopSignalNumber
        ) {
            numbers.append(self.stopSignalNumber)
        }
        for number in numbers { holdfast_report_signal(number, ends[1]) }
        let (stream, signals) = AsyncStream.makeStream(of: (number: Int32, isForGroup: Bool).self)
        let hasThread = startThread(name: "signals") { [ends] in
            while let bytes = readBytes(from: ends[0]) {
                for byte in bytes.map(Int32.init) {
                    let number = byte & ~HOLDFAST_FROM_KERNEL
                    // A signal from the kernel normally goes to the whole process group, which includes the command.
                    // The exception is the SIGHUP for a closed terminal, which the kernel sends only to the session
                    // leader.
                    let isForLeader = number == SIGHUP && getsid(0) == getpid()
                    signals.yield((number, byte != number && !isForLeader))
                }
            }
        }
        guard hasThread else { throw CommandError("cannot start a thread", errno: EAGAIN) }
        return stream
    }
}
