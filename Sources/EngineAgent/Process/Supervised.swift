package import DependencyEngine

/// The interface through which an `AgentProcess` controls the agent or controller that it runs. `AgentProcess` may call
/// the methods from any task.
package protocol Supervised: Sendable {
    /// The engine with its manifolds, which must not run yet.
    var control: EngineControl { get }

    /// Whether the status can change without an event of the engine.
    var needsPolling: Bool { get }

    /// Why a command such as `stop` must not end this process, and what to do instead. Nil if a command may end it.
    var reasonToKeepRunning: String? { get }

    /// Returns the path for the control socket as soon as it may be used, or nil for no socket. Called again while
    /// there is no socket.
    func socketPath() async throws -> String?

    /// Returns whether the program is ready, and one line for `systemctl status`.
    func status(_ report: EngineReport) async -> AgentHealth

    /// Whether the command `status` shows a row for this worker.
    func lists(_ worker: ManifoldReport) -> Bool

    /// Receives a report after each change of the running engine. Returns true to get further reports although nothing
    /// changes.
    func observe(_ report: EngineReport) -> Bool

    /// Called once a second while the engine stops.
    func observeStop() async

    /// Reads and applies the settings. Must change nothing if it throws.
    func reload() async throws -> ReloadResult

    /// Returns when the program's own threads have responded. The watchdog ends the process if this takes too long.
    func respond() async

    /// Returns a message if an operator has intentionally caused the engine to end with `error`. The log then shows
    /// this message instead of a failure.
    func plannedEnd(after error: EngineError?) -> String?

    /// Returns the exit status after the engine has ended.
    func exitStatus(after error: EngineError?) -> Int32
}

extension Supervised {
    package var reasonToKeepRunning: String? { "this agent does not stop on request: send SIGTERM instead" }

    /// Returns immediately, so the watchdog checks only the engine's threads.
    package func respond() async {}

    package func lists(_ worker: ManifoldReport) -> Bool { true }

    package func observe(_ report: EngineReport) -> Bool { false }

    package func observeStop() async {}

    package func plannedEnd(after error: EngineError?) -> String? { nil }
}
