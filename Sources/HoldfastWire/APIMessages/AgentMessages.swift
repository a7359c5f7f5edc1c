/// The API methods that an agent serves on its control socket, in addition to those of `EngineMethod`. The cluster's
/// API does not offer them.
package enum AgentMethod: String, Sendable {
    /// Returns an `AgentStatus`, or what the command `status` prints if the parameter `json` is true. The optional
    /// parameter `name` selects one worker.
    case status = "Status"
    /// Applies the `EngineMethod` in the parameter `method` to all workers in `names`, or to none of them.
    case change = "Change"
    /// Reloads the agent's configuration.
    case reload = "Reload"
    /// Returns the recent log lines as `RecentLines`. The optional parameter `names` selects workers. The optional
    /// parameter `after` takes the `cursor` of an earlier response, and selects only newer lines.
    case logs = "Logs"
    /// Stops the agent and all programs that it runs.
    case stop = "Stop"

    /// Whether the response is a `ChangeOutcome`, for which the agent waits unless the parameter `wait` is false.
    /// Meanwhile, it sends objects with a `notice` for the user, and an empty line every few seconds.
    package var waits: Bool { self == .change || self == .reload || self == .stop }
}

package struct ChangeOutcome: Codable, Sendable {
    package var succeeded: Bool
    /// A line for each worker.
    package var text: String
    /// True if the change has failed only because another host holds a lease. Otherwise nil.
    package var standby: Bool?

    package init(succeeded: Bool, text: String) { (self.succeeded, self.text) = (succeeded, text) }
}

package struct AgentStatus: Decodable, Sendable {
    package let healthy: Bool
    package let text: String
    package var manifolds: [WorkerList.Worker] = []

    package init(healthy: Bool, text: String) { (self.healthy, self.text) = (healthy, text) }
}

/// The recent log lines and program output that an agent keeps in memory. This is the response to `AgentMethod.logs`.
package struct RecentLines: Codable, Sendable {
    package struct Line: Codable, Sendable {
        /// When the line was written, in seconds since 1970.
        package let time: Double
        package let worker: String?
        package let message: String
        /// True if the program has not written the end of this line yet. Otherwise nil.
        package let isUnfinished: Bool?
        /// True if the line is a message of the agent about the worker, and not the worker's own output. Otherwise nil.
        package let isEvent: Bool?

        package init(time: Double, worker: String?, message: String, isUnfinished: Bool, isEvent: Bool) {
            (self.time, self.worker, self.message) = (time, worker, message)
            self.isUnfinished = isUnfinished ? true : nil
            self.isEvent = isEvent ? true : nil
        }
    }

    /// The recent lines. Nil if the agent logs to the systemd journal, in which case the caller must read them there.
    package var lines: [Line]?
    /// The lines that programs have begun but not yet ended with a line feed. The systemd journal does not have them
    /// yet.
    package var unfinished: [Line]?
    package var cursor = 0
    /// The name of the agent's systemd unit, for finding its lines in the journal. Set only if the agent logs to the
    /// journal.
    package var unit: String?

    package init() {}
}
