package import DependencyEngine
import FoundationEssentials
import HoldfastSystemd
import HoldfastUtilities

/// The events of every agent, with their explanations for `journalctl -x`. An event is a log line with the metadata
/// `event`.
package struct JournalCatalog {
    let program: String
    private let wording: any EngineWording

    package init(program: String, wording: any EngineWording = StandardWording()) {
        (self.program, self.wording) = (program, wording)
    }

    private var events: [(name: String, subject: String, help: String)] {
        let why = "If it stays down, run `\(self.program) why @WORKER@`."
        let (worker, parked) = (self.wording.nouns.worker, self.wording.name(of: ManifoldState.parked))
        return [
            (
                "agent-started", "The agent is starting",
                "If this repeats, find the cause with `\(self.program) logs --since 10m`."
            ),
            ("agent-ready", "The agent is ready", "Its essential \(worker)s run. No action is needed."),
            ("agent-stopped", "The agent has stopped", "All \(worker)s have stopped cleanly."),
            (
                "agent-failed", "The agent has exited with an error",
                "Fix the problem in the message. After exit status 78, systemd does not restart it."
            ),
            ("reloaded", "The settings were reloaded", "The \(worker)s whose settings have changed restart."),
            (
                "reload-failed", "The settings could not be reloaded",
                "The agent keeps its settings, but cannot start with this file. Fix it, and reload."
            ),
            ("started", "The \(worker) @WORKER@ has started", "Other \(worker)s that need it wait until it is ready."),
            ("ready", "The \(worker) @WORKER@ is ready", "Other \(worker)s that need it can start now."),
            (
                "backing-off", "The \(worker) @WORKER@ has failed and will be restarted",
                "Attempt @ATTEMPT@ follows at @NEXT_TRY@. If this repeats, fix the problem in the message."
            ),
            (
                "failed", "The \(worker) @WORKER@ has failed",
                "The agent does not restart it. Fix the problem in the message."
            ),
            ("bounced", "The \(worker) @WORKER@ is being restarted", why),
            ("stopped", "The \(worker) @WORKER@ has stopped", why),
            ("parked", "The \(worker) @WORKER@ is \(parked)", "Start it with `\(self.program) start @WORKER@`."),
            (
                "crashed", "The previous run of the agent has crashed",
                "Its last lines show where. A \(worker) that keeps crashing may be quarantined."
            ),
            (
                "quarantined", "The \(worker) @WORKER@ is \(parked) because it kept crashing the agent",
                "Fix it, and run `\(self.program) start @WORKER@`."
            ),
            (
                "plugin-rejected", "A plugin was rejected",
                "The other \(worker)s keep running. Fix the problem in the message, and reload."
            ),
            ("resumed", "The \(worker) @WORKER@ is no longer \(parked)", why),
            (
                "abandoned", "The \(worker) @WORKER@ did not stop in time",
                "It may still use a thread or files. Restart the agent to stop it."
            ),
            (
                "worker-changed", "An operator has changed a \(worker)",
                "Check the result with `\(self.program) status`."
            ),
            ("lines-dropped", "@COUNT@ log lines were dropped", "The journal was stopped or too slow."),
        ]
    }

    /// The `MESSAGE_ID` of each event.
    var messageIDs: [String: String] {
        Dictionary(uniqueKeysWithValues: self.events.map { ($0.name, self.id(of: $0.name)) })
    }

    /// The content of the catalogue's file.
    package var text: String {
        self.events.map {
            "-- \(self.id(of: $0.name))\nSubject: \($0.subject)\nDefined-By: \(self.program)\n\n\($0.help)\n"
        }.joined(separator: "\n")
    }

    /// Returns the `MESSAGE_ID` of an event. It is a hash of the names of the program and the event, because all
    /// programs on a host share one set of ids. Operators rely on these ids, so never change the hash.
    private func id(of event: String) -> String {
        var generator = SeededGenerator(seed: 0)
        for byte in "\(self.program) \(event)".utf8 {
            generator = SeededGenerator(seed: generator.next() ^ UInt64(byte))
        }
        return (0..<32).map { _ in String(generator.next() % 16, radix: 16) }.joined()
    }

    /// If the line is an event, adds its `MESSAGE_ID`. Otherwise, appends the metadata to the message, because
    /// `journalctl` shows only the message.
    static func prepare(_ line: inout LogLine, messageIDs: [String: String]) {
        line.metadata["worker"] = line.metadata.removeValue(forKey: "manifold")
        if let event = line.metadata["event"] {
            line.metadata["message-id"] = messageIDs[event] ?? line.metadata["message-id"]
            line.metadata["reason"] = line.metadata["reason"] ?? line.metadata["error"]
            if let delay = line.metadata["retry-in-ms"].flatMap(Double.init) {
                line.metadata["next-try"] = (line.time + delay / 1_000).formatted(.iso8601)
            }
        } else {
            let details = line.metadata.filter { !["worker", "generation", "attempt"].contains($0.key) }
            if !details.isEmpty {
                line.message += " (\(details.map { "\($0)=\($1)" }.sorted().joined(separator: ", ")))"
            }
            if let worker = line.metadata["worker"] { line.message = "\(worker): \(line.message)" }
        }
    }
}
