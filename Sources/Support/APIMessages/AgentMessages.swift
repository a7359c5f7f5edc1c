/// The methods that an agent serves only on its socket, in addition to each `EngineMethod`.
package enum AgentMethod: String, Sendable {
    /// Returns an `AgentStatus`.
    case health = "Health"
    /// Returns an `EngineText` with the changes.
    case reload = "Reload"
    /// Returns `RecentLines`. The optional parameters are the worker's `name`, and `after` with the cursor of an
    /// earlier response.
    case logs = "Logs"
    /// Ends a stack. Returns when its programs have stopped, unless the parameter `wait` is `no`.
    case stop = "Stop"
}

package struct AgentStatus: Codable, Sendable {
    package let healthy: Bool
    package let text: String

    package init(healthy: Bool, text: String) { (self.healthy, self.text) = (healthy, text) }
}

/// The lines that an agent remembers.
package struct RecentLines: Codable, Sendable {
    package struct Line: Codable, Sendable {
        /// In seconds since 1970.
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

    /// Nil if the agent writes to the journal.
    package var lines: [Line]?
    /// The lines that the journal does not have yet, because they have no line feed so far.
    package var unfinished: [Line]?
    package var cursor = 0
    /// The unit of an agent that writes to the journal.
    package var unit: String?

    package init() {}
}
