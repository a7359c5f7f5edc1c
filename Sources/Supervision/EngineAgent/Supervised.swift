package import DependencyEngine

/// What an `AgentProcess` needs to know about its program. It calls the methods from any task.
package protocol Supervised: Sendable {
    /// The engine with its manifolds, which must not run yet.
    var control: EngineControl { get }

    /// Whether the status can change without an event of the engine.
    var needsPolling: Bool { get }

    /// Why a command must not end this process, with the remedy. Nil if it may.
    var reasonToKeepRunning: String? { get }

    /// Returns the path for the control socket as soon as it may be used, or nil for no socket. Called again while
    /// there is no socket.
    func socketPath() async throws -> String?

    /// Returns whether the program is ready, and one line for `systemctl status`.
    func status(_ report: EngineReport) async -> AgentHealth

    /// Reads and applies the settings after a SIGHUP, and describes the result for the log. Must change nothing if it
    /// throws.
    func reload() async throws -> String

    /// Returns when the program's own threads have responded. The watchdog ends the process if this takes too long.
    func respond() async

    /// Returns a message if an operator has intended this end of the engine, which is then not logged as a failure.
    func plannedEnd(after error: EngineError?) -> String?

    /// Returns the exit status after the engine has ended.
    func exitStatus(after error: EngineError?) -> Int32
}

extension Supervised {
    package var reasonToKeepRunning: String? { "only holdfast-agent stops on request: send SIGTERM instead" }

    /// Returns immediately, so the watchdog checks only the engine's threads.
    package func respond() async {}

    package func plannedEnd(after error: EngineError?) -> String? { nil }
}
