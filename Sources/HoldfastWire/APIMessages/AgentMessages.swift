/// The API methods that an agent serves on its control socket, in addition to those of `EngineMethod`. The cluster's
/// API does not offer them.
package enum AgentMethod: String, Sendable {
    /// Returns an `AgentStatus`. The optional parameter `name` selects one worker.
    case health = "Health"
    /// Reloads the agent's configuration, and returns an `EngineText` that describes what has changed.
    case reload = "Reload"
    /// Returns the recent log lines as `RecentLines`. The optional parameter `name` selects one worker. The optional
    /// parameter `after` takes the `cursor` of an earlier response, and selects only newer lines.
    case logs = "Logs"
    /// Stops the agent and all programs that it runs. Returns when the programs have stopped, unless the parameter
    /// `wait` is `no`.
    case stop = "Stop"
}

package struct AgentStatus: Codable, Sendable {
    package let healthy: Bool
    package let text: String

    /// The worker that this status describes, or nil for the whole agent. The command `status` of release 1.0.0-rc.2
    /// requires it.
    package let name: String?

    package init(healthy: Bool, text: String, name: String? = nil) {
        (self.healthy, self.text, self.name) = (healthy, text, name)
    }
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
