import Dispatch
import FoundationEssentials
import Glibc

/// Starts the processes of a benchmark and creates its temporary directories. Ctrl-C, SIGTERM or SIGHUP kills the
/// processes, removes the directories, and ends the benchmark.
actor ChildProcesses {
    private var running: Set<pid_t> = []
    private var directories: Set<String> = []
    private var signalSources: [any DispatchSourceSignal] = []

    /// Calls `body` with a new instance. If `body` throws, kills all child processes that are still running.
    static func with(_ body: (ChildProcesses) async throws -> Void) async throws {
        let children = ChildProcesses()
        await children.handleSignals()
        do {
            try await body(children)
        } catch {
            await children.killAll()
            throw BenchmarkError("benchmarks: \(error)")
        }
    }

    /// Starts a program, and appends its output to the file `log`.
    ///
    /// - Parameter environment: environment variables for the program. It also gets those of this process.
    func spawn(_ command: [String], log: String, environment: [String: String] = [:]) throws -> ChildProcess {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, log, O_WRONLY | O_CREAT | O_APPEND, 0o600)
        posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO)
        let variables = ProcessInfo.processInfo.environment.merging(environment) { $1 }.map { "\($0.key)=\($0.value)" }
        let (arguments, environment) = (command.map { strdup($0) } + [nil], variables.map { strdup($0) } + [nil])
        defer { for string in arguments + environment { free(string) } }
        var id: pid_t = 0
        let code = posix_spawn(&id, command[0], &actions, nil, arguments, environment)
        guard code == 0 else { throw BenchmarkError("cannot start \(command[0]): \(String(cString: strerror(code)))") }
        self.running.insert(id)
        return ChildProcess(id: id)
    }

    /// Sends a signal to a process, and waits until the process has ended. Kills the process if it still runs after ten
    /// seconds.
    func end(_ child: ChildProcess, with signal: Int32) async {
        guard self.running.contains(child.id) else { return }
        kill(child.id, signal)
        let killer = Task {
            try await Task.sleep(for: .seconds(10), clock: .continuous)
            kill(child.id, SIGKILL)
        }
        _ = await self.status(of: child)
        killer.cancel()
    }

    /// Waits until a process has ended. Returns its status as `waitpid` reports it: 0 for a success.
    func status(of child: ChildProcess) async -> Int32 {
        let status = await child.status()
        self.running.remove(child.id)
        return status
    }

    func makeDirectory() throws -> String {
        let path = FileManager.default.temporaryDirectory
            .appending(path: "holdfast-bench-\(UUID().uuidString.lowercased())").path
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        self.directories.insert(path)
        return path
    }

    func removeDirectory(_ path: String) {
        if self.directories.remove(path) != nil { try? FileManager.default.removeItem(atPath: path) }
    }

    func killAll() async {
        for id in self.running { await self.end(ChildProcess(id: id), with: SIGKILL) }
    }

    private func handleSignals() {
        self.signalSources = [SIGINT, SIGTERM, SIGHUP].map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            // This closure must be `@Sendable`. Otherwise it would be isolated to this actor, but Dispatch calls it on
            // another thread.
            let handler: @Sendable () -> Void = {
                Task {
                    await self.killAll()
                    for path in await self.directories { await self.removeDirectory(path) }
                    exit(128 + number)
                }
            }
            source.setEventHandler(handler: handler)
            source.resume()
            return source
        }
    }
}

struct ChildProcess: Sendable, Hashable {
    let id: pid_t

    /// Waits until the process ends. `waitpid` blocks, so it runs on a Dispatch thread.
    fileprivate func status() async -> Int32 {
        await withCheckedContinuation { continuation in
            DispatchQueue.global().async {
                var status: Int32 = 0
                while waitpid(self.id, &status, 0) < 0, errno == EINTR {}
                continuation.resume(returning: status)
            }
        }
    }
}
