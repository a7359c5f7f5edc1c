import DependencyEngine
import Glibc
public import Logging

/// An external program with its arguments and environment. Together, they may have about 128 KiB.
public struct Program: Codable, Hashable, Sendable {
    /// A signal that asks a program to stop.
    public enum StopSignal: String, Codable, CaseIterable, Sendable {
        /// SIGTERM.
        case terminate = "SIGTERM"
        /// SIGINT, which PostgreSQL needs for a fast shutdown.
        case interrupt = "SIGINT"
        /// SIGQUIT, which nginx needs for a graceful shutdown.
        case quit = "SIGQUIT"
        /// SIGHUP.
        case hangUp = "SIGHUP"
        /// SIGUSR1, which HAProxy needs for a graceful shutdown.
        case user1 = "SIGUSR1"

        var number: Int32 {
            switch self {
            case .terminate: SIGTERM
            case .interrupt: SIGINT
            case .quit: SIGQUIT
            case .hangUp: SIGHUP
            case .user1: SIGUSR1
            }
        }
    }

    /// A path, or a name that is looked up in `PATH`.
    public var executable: String
    /// The arguments, which no shell interprets.
    public var arguments: [String]
    /// Variables in addition to those of the agent.
    public var environment: [String: String]
    /// The working directory. Nil means that of the agent.
    public var directory: String?
    /// The signal that asks the program to stop.
    public var stopSignal: StopSignal

    /// Describes a program without starting it.
    public init(
        _ executable: String,
        _ arguments: [String] = [],
        environment: [String: String] = [:],
        directory: String? = nil,
        stopSignal: StopSignal = .terminate
    ) {
        self.executable = executable
        self.arguments = arguments
        self.environment = environment
        self.directory = directory
        self.stopSignal = stopSignal
    }

    /// Runs the program until it ends, for example in a `Manifold.job` or a probe, and logs its output with `Logger.current`.
    ///
    /// Throws a `ProgramError` unless the exit status is 0. If the task is cancelled, sends the stop signal, kills all processes after
    /// `stopTime`, and then throws `CancellationError`.
    public func run(logLevel: Logger.Level = .info, stopTime: Duration = .seconds(3)) async throws {
        let process = try await GuardedProcess(self, logLevel: logLevel)
        let status = try await withTaskCancellationHandler {
            try await process.status.value
        } onCancel: {
            process.requestStop()
            Task(executorPreference: Engine.threads) {
                try? await Task.sleep(for: stopTime)
                process.kill()
            }
        }
        try Task.checkCancellation()
        if status != 0 { throw process.error(status) }
    }
}

/// An external program could not be started, or has ended when or how it should not.
public struct ProgramError: Error, Hashable, CustomStringConvertible {
    /// The exit status, or 128 plus the signal that ended the program. Nil if it is not known.
    public var status: Int32?
    /// What happened, with the program's last line of output.
    public var description: String
}
