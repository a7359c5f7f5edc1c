import DependencyEngine
import HoldfastUtilities
import Logging

/// Logs what the agent is waiting for while programs start or stop slowly. The log would otherwise be silent, because
/// the engine reports no event during such a wait.
struct StackProgress {
    /// How long a program may take to become ready before the log says what it waits for.
    private static let patience = Duration.seconds(3)

    private let logger: Logger
    /// For each program that is not ready: which start this is, when it was first seen, and whether it was logged.
    private var starts: [String: (generation: Int, isStandby: Bool, since: Uptime, isLogged: Bool)] = [:]
    private var stopMessage: String?

    init(logger: Logger) { self.logger = logger }

    /// Logs one line for each program that starts slowly, or that waits as a standby for its lease. Does not repeat
    /// these lines. Returns whether a line may become due although nothing changes.
    mutating func logSlowStarts(in report: EngineReport, now: Uptime) -> Bool {
        let previous = exchange(&self.starts, with: [:])
        for program in report.manifolds where program.state == .started {
            let isStandby = program.standby == true
            var start = (generation: program.generation, isStandby: isStandby, since: now, isLogged: false)
            if let old = previous[program.name], old.generation == start.generation, old.isStandby == isStandby {
                start = old
            }
            if isStandby || now - start.since >= Self.patience, !exchange(&start.isLogged, with: true) {
                let reason = program.reason ?? ""
                self.log(
                    isStandby ? "\(program.name) \(reason)" : "waiting for \(program.name): \(reason)",
                    about: program.name
                )
            }
            self.starts[program.name] = start
        }
        return self.starts.values.contains { !$0.isLogged }
    }

    /// Logs which programs delay the agent's shutdown, and what a further signal would do. Logs again whenever this
    /// information changes.
    mutating func logStop(awaiting programs: [String], running: [String], hasSignal: Bool, hasTerminal: Bool) {
        guard !programs.isEmpty else { return }
        var message = "waiting for \(programs.abbreviated()) to stop"
        if hasSignal {
            message += ". Another \(hasTerminal ? "Ctrl-C" : "SIGTERM") kills \(running.abbreviated()) at once"
        }
        if exchange(&self.stopMessage, with: message) != message { self.log(message) }
    }

    private func log(_ message: String, about program: String? = nil) {
        var metadata: Logger.Metadata = ["event": "waiting"]
        metadata["manifold"] = program.map { "\($0)" }
        self.logger.info("\(message)", metadata: metadata)
    }
}
