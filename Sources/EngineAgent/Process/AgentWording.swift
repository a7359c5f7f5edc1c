package import DependencyEngine
package import DependencyEngineTools
package import HoldfastExternalPrograms
package import HoldfastWire
package import Logging

/// Lets an agent replace the messages of the process around its engine. Each default suits an agent with workers.
package protocol AgentWording: EngineWording {
    /// The command that lists all workers.
    var listCommand: String { get }
    /// The key for the name of a worker, and other names for events, in the log lines in a pipe or a file.
    var logNames: Console.Names { get }

    /// Says that a command has stopped a worker. The text continues a sentence that begins with the worker's name.
    var stoppedText: String { get }
    /// Says in the same way why a parked worker has not started.
    func text(ofParked worker: ManifoldReport) -> String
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

    // What the commands print with `--format json`.
    func json(of status: AgentStatus, workers: [ManifoldReport]) throws -> JSONValue
    func json(of explanation: Explanation) throws -> JSONValue
    func json(of impact: Impact) throws -> JSONValue
    func json(of timeline: Timeline) throws -> JSONValue
}

extension AgentWording {
    package var listCommand: String { "engine report" }
    package var logNames: Console.Names { Console.standardNames }

    package var stoppedText: String { "has stopped, and is parked" }
    package func text(ofParked worker: ManifoldReport) -> String { "does not run: \(worker.reason ?? "")" }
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

    package func json(of status: AgentStatus, workers: [ManifoldReport]) throws -> JSONValue {
        ["healthy": .bool(status.healthy), "text": .string(status.text), "manifolds": try JSONValue(encoding: workers)]
    }

    package func json(of explanation: Explanation) throws -> JSONValue { try JSONValue(encoding: explanation) }
    package func json(of impact: Impact) throws -> JSONValue { try JSONValue(encoding: impact) }
    package func json(of timeline: Timeline) throws -> JSONValue { try JSONValue(encoding: timeline) }
}

extension StandardWording: AgentWording {}
