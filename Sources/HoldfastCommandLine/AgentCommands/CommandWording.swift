package import HoldfastWire

/// Lets an agent replace the words of the commands that all agents share. Each default suits an agent with workers.
package protocol CommandWording: SendableMetatype {
    /// The word for a worker.
    static var noun: String { get }
    /// The command that lists all workers.
    static var listCommand: String { get }

    /// Converts the JSON of the agent's socket or of the journal to what a command prints.
    static func translate(_ json: JSONValue) -> JSONValue
    /// Whether the command `status` shows a row for this worker.
    static func isListed(_ worker: WorkerList.Worker) -> Bool
    /// Says why a parked worker has not started. The text continues a sentence that begins with the worker's name.
    static func text(ofParked worker: WorkerProgress.Worker) -> String
}

extension CommandWording {
    package static var noun: String { "worker" }
    package static var listCommand: String { "engine report" }

    package static func translate(_ json: JSONValue) -> JSONValue { json }

    package static func isListed(_ worker: WorkerList.Worker) -> Bool { true }

    package static func text(ofParked worker: WorkerProgress.Worker) -> String {
        "does not run: \(worker.reason ?? worker.state)"
    }
}

/// The words of an agent with workers.
package enum WorkerWording: CommandWording {}
