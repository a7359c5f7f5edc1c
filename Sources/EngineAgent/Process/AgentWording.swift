package import DependencyEngine
package import HoldfastWire
package import Logging

/// Lets an agent replace the messages of the process around its engine. Each default suits an agent with workers.
package protocol AgentWording: EngineWording {
    /// The command that lists all workers.
    var listCommand: String { get }

    /// Describes an error for the command that has waited for it.
    func text(of error: EngineError) -> String
    /// Describes the error with which the engine has ended, for the log. Each line names one problem.
    func summary(of error: EngineError) -> String
    /// Returns the log line for a problem that ends the agent.
    func line(forFailure problem: String) -> (level: Logger.Level, text: String)
    /// Returns the log line for a command that changes a worker.
    func line(for request: EngineMethod, worker: String, usesJournal: Bool) -> (level: Logger.Level, text: String)
    /// Returns the log line for a worker that stays down because of an earlier run of the agent.
    func line(forSavedPark worker: String, reason: String) -> String
}

extension AgentWording {
    package var listCommand: String { "engine report" }

    package func text(of error: EngineError) -> String { error.description }
    package func summary(of error: EngineError) -> String { error.description }

    package func line(forFailure problem: String) -> (level: Logger.Level, text: String) {
        (.critical, "the agent failed: \(problem)")
    }

    package func line(for request: EngineMethod, worker: String, usesJournal: Bool) -> (
        level: Logger.Level, text: String
    ) {
        (.notice, "a client of the engine's socket requested to \(request.rawValue.lowercased()) the worker \(worker)")
    }

    package func line(forSavedPark worker: String, reason: String) -> String {
        "\(worker) does not start until it is resumed: \(reason)"
    }
}

extension StandardWording: AgentWording {}
