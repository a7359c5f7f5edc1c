import CWorkerGuard
import DependencyEngine
import FoundationEssentials
import Glibc
import Logging
import Subprocess
import SystemPackage
import Utilities

/// A program that runs below a `WorkerGuard`. Thread-safe.
final class GuardedProcess: Sendable {
    /// What the program has reported so far.
    struct State: Equatable, Sendable {
        var id: pid_t?
        var isReady = false
        var heartbeats = 0
        var status: String?
        var error: String?

        fileprivate mutating func apply(_ message: String) {
            let parts = message.split(separator: "=", maxSplits: 1).map(String.init)
            switch (parts.first, parts.dropFirst().first) {
            case ("PID", let id?) where self.id == nil: self.id = pid_t(id)
            case ("ERROR", let error) where self.id == nil: self.error = error
            case ("READY", "1"): self.isReady = true
            case ("WATCHDOG", "1"): self.heartbeats += 1
            case ("STATUS", let status): self.status = status
            default: break
            }
        }
    }

    let program: Program
    let state: Watched<State>
    /// Returns the exit status when the last process has ended and its output is logged. This task is never cancelled, because
    /// swift-subprocess would then close the pipes, and lose what the program writes while it stops.
    let status: Task<Int32, any Error>
    private let requests: Int32
    private let lastLine = Locked("")

    /// Starts a program, and waits until it runs.
    init(_ program: Program, logLevel: Logger.Level = .info) async throws {
        try Task.checkCancellation()
        let configuration = try Self.configuration(for: program)
        var ends: [Int32] = [0, 0]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw Errno(rawValue: errno)
        }
        let (state, setter) = Watched.make(State())
        (self.program, self.state, self.requests) = (program, state, ends[0])
        self.status = Task(executorPreference: Engine.threads) {
            [input = FileDescriptor(rawValue: ends[1]), lastLine] in
            defer {
                try? input.close()
                setter.update { $0.error = $0.error ?? "cannot start \(HOLDFAST_WORKER_GUARD)" }
            }
            let result = try await Subprocess.run(
                configuration,
                input: .fileDescriptor(input, closeAfterSpawningProcess: false),
                output: .sequence,
                error: .sequence
            ) { execution in
                async let output: Void = execution.standardOutput.log(at: logLevel, keeping: lastLine)
                try await execution.standardError.forEachLine { line in setter.update { $0.apply(line) } }
                // The guard has ended. If it was killed, processes can be left in its group.
                try? execution.send(signal: .kill, toProcessGroup: true)
                try await output
            }
            guard case .exited(let status) = result.terminationStatus else {
                throw ProgramError(
                    description: "the process \(HOLDFAST_WORKER_GUARD) of \(program.executable) was killed"
                )
            }
            return status
        }
        let first = await state.changes().first { $0.id != nil || $0.error != nil }
        guard first?.id == nil else { return }
        self.kill()
        _ = try await self.status.value
        try Task.checkCancellation()
        throw ProgramError(description: first?.error ?? "")
    }

    deinit { close(self.requests) }

    private static func configuration(for program: Program) throws -> Configuration {
        var options = PlatformOptions()
        // Ctrl-C must reach only the agent, which then stops the programs in order.
        options.createSession = true
        let text = String(decoding: try JSONEncoder().encode(program), as: UTF8.self)
        return Configuration(
            executable: .path("/proc/self/exe"),
            arguments: Arguments(executablePathOverride: HOLDFAST_WORKER_GUARD, remainingValues: []),
            environment: .inherit.updating([.init(stringLiteral: WorkerGuard.variable): text]),
            platformOptions: options
        )
    }

    /// Sends the program's stop signal.
    func requestStop() { send(self.requests, "s", 1, Int32(MSG_NOSIGNAL)) }

    /// Kills all processes of the program.
    func kill() { shutdown(self.requests, Int32(SHUT_WR)) }

    func error(_ status: Int32) -> ProgramError {
        let signal = (129..<160).contains(status) ? " (\(String(cString: strsignal(status - 128))))" : ""
        let output = self.lastLine.withLock { $0.isEmpty ? "" : "; its last output: \($0.prefix(300))" }
        return ProgramError(
            status: status,
            description: "\(self.program.executable) ended with status \(status)\(signal)\(output)"
        )
    }
}

extension SubprocessOutputSequence {
    /// Logs the lines, but drops those over a rate. Otherwise, the journal's limit for the whole service would drop the agent's own events.
    fileprivate func log(at level: Logger.Level, keeping lastLine: Locked<String>) async throws {
        var rate = TokenBucket(capacity: 5_000, interval: .milliseconds(10))
        var (dropped, nextWarning) = (0, Uptime.zero)
        func warn() {
            Logger.current.warning("dropped \(exchange(&dropped, with: 0)) lines, because the program writes too many")
        }
        defer { if dropped > 0 { warn() } }
        try await self.forEachLine { line in
            lastLine.withLock { $0 = line }
            if rate.take(now: .sinceBoot()) { Logger.current.log(level: level, "\(line)") } else { dropped += 1 }
            guard dropped > 0, nextWarning < .sinceBoot() else { return }
            nextWarning = .sinceBoot() + .seconds(10)
            warn()
        }
    }

    /// Calls `body` for each line that is not empty. Splits lines of more than 8 KiB, where `strings()` would throw an error.
    ///
    /// Reads at most 10,000 lines a second, so that a program cannot use all of the agent's time.
    fileprivate func forEachLine(_ body: (String) -> Void) async throws {
        var line: [UInt8] = []
        var rate = TokenBucket(capacity: 1_000, interval: .microseconds(100))
        defer { if !line.isEmpty { body(String(decoding: line, as: UTF8.self)) } }
        for try await buffer in self {
            for byte in buffer.withUnsafeBytes({ Array($0) }) {
                if byte != UInt8(ascii: "\n") { line.append(byte) }
                guard byte == UInt8(ascii: "\n") || line.count == 8_192 else { continue }
                if !line.isEmpty { body(String(decoding: exchange(&line, with: []), as: UTF8.self)) }
                let pause = rate.reserve(1, now: .sinceBoot())
                if pause > .milliseconds(10) { try await Task.sleep(for: pause) }
            }
        }
    }
}
