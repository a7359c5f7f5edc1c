package import ArgumentParser
import FoundationEssentials
import Glibc
import HoldfastExternalPrograms
import HoldfastSystemd
import HoldfastUtilities
package import HoldfastWire

/// The options that select an agent's entries in the journal.
package protocol JournalUnit: ParsableArguments, Sendable {
    /// The name under which the agent logs.
    static var program: String { get }
    /// The word for a worker.
    static var noun: String { get }
    /// The command that lists all workers.
    static var listCommand: String { get }
    /// The events that the agent's commands call differently than the journal does.
    static var eventNames: [String: String] { get }
    /// The unit to show, such as `shop.service`. Nil selects all units in which the agent has run.
    var unit: String? { get }

    /// Returns the unit to show if the user has named none, or nil for all.
    func defaultUnit() async -> String?

    /// Asks the running agent for its recent log lines (`AgentMethod.logs`). Returns nil if the command must read the
    /// journal without asking an agent.
    func recentLines(_ parameters: JSONValue) async throws -> RecentLines?
}

extension JournalUnit {
    package static var noun: String { "worker" }
    package static var listCommand: String { "engine report" }
    package static var eventNames: [String: String] { [:] }

    /// The names under which the agent can log in a unit. One of several units adds its own name.
    static func identifiers(in unit: String?) -> [String] {
        [Self.program] + (unit.map { ["\(Self.program)-\($0.replacing(/\.service$/, with: ""))"] } ?? [])
    }

    package func defaultUnit() async -> String? { nil }
    package func recentLines(_ parameters: JSONValue) async throws -> RecentLines? { nil }
}

/// The command `logs`, which shows an agent's entries in the journal. Without a journal, it shows the recent lines that
/// the agent has stored.
package struct LogsCommand<Unit: JournalUnit>: AsyncParsableCommand {
    /// The name and the help.
    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "logs",
            abstract: "Show the log of \(Unit.program) on this host.",
            discussion:
                "Reads the journal, which requires root or the group systemd-journal. An agent that does not log there shows its recent lines from memory. JSON has one object for each line."
        )
    }

    @Argument(help: ArgumentHelp("Show only the lines of these \(Unit.noun)s.", valueName: Unit.noun))
    var workers: [String] = []

    @OptionGroup var journal: JournalOptions<Unit>

    /// Creates the command.
    package init() {}

    /// Prints the entries.
    @concurrent package func run() async throws {
        let recent = try await self.recentLines(after: nil)
        if let recent, recent.lines != nil { return try await self.print(recent) }
        // A line without a final line feed, such as a progress bar, is not in the journal yet, so read such lines from
        // the agent. Ignore errors, because the agent can end while this command follows the journal.
        async let _: Void? = self.journal.follow ? try? self.print(recent) : nil
        try await self.journal.printEntries(
            of: self.workers,
            in: recent?.unit,
            includingOutput: true,
            mayBeEmpty: recent?.unfinished?.isEmpty == false
        ) { entry in
            // A copy has two identifiers, such as `web` and `web/2`.
            let program =
                Unit.identifiers(in: entry.unit).contains(entry["SYSLOG_IDENTIFIER"] ?? "") || entry.isFromSystemd
                ? nil : entry.fields["SYSLOG_IDENTIFIER"]?.max()
            return [entry.level, program, entry.message].compactMap(\.self).joined(separator: ": ")
        }
        if !self.journal.follow { try await self.print(recent) }
    }

    private func recentLines(after cursor: Int?) async throws -> RecentLines? {
        try await self.journal.selection.recentLines(
            .members(["names": .array(self.workers.map { .string($0) }), "after": .text(cursor.map { "\($0)" })])
        )
    }

    private func print(_ first: RecentLines?) async throws {
        var (next, limit) = (first, self.journal.lines.map { Int($0) })
        while let recent = next {
            for line in (recent.lines ?? recent.unfinished ?? []).suffix(limit.take() ?? .max) {
                let time = Date(timeIntervalSince1970: line.time)
                guard time >= self.journal.since ?? time else { continue }
                try self.journal.output.print(
                    json: JSONValue.members([
                        "time": .string(time.logText), Unit.noun: .text(line.worker), "message": .string(line.message),
                        "unfinished": line.isUnfinished.map { .bool($0) },
                    ]).description,
                    text:
                        "\(time.localText("%F %T")) \((line.isEvent == true ? nil : line.worker) ?? Unit.program): \(line.message)"
                )
            }
            guard self.journal.follow else { return }
            try await ContinuousClock().sleep(for: .milliseconds(200))
            do { next = try await self.recentLines(after: recent.cursor) } catch is AgentHasStopped { return }
        }
    }
}

package struct EngineHistory<Unit: JournalUnit>: AsyncParsableCommand {
    package init() {}

    package static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "history",
            abstract: "Show the starts, failures and other events of a \(Unit.noun) on this host, across restarts.",
            discussion: JournalOptions<Unit>.discussion
        )
    }

    @Argument(help: ArgumentHelp("The name of the \(Unit.noun).", valueName: Unit.noun))
    var worker: String

    @OptionGroup var journal: JournalOptions<Unit>

    @concurrent package func run() async throws {
        try await self.journal.printEntries(of: [self.worker], includingOutput: false) { entry in
            guard entry["EVENT"] != nil else { return nil }
            guard let generation = entry["GENERATION"], let attempt = entry["ATTEMPT"] else { return entry.message }
            return "generation \(generation), attempt \(attempt): \(entry.message)"
        }
    }
}

/// Selects and prints entries of the journal.
struct JournalOptions<Unit: JournalUnit>: ParsableArguments, Sendable {
    static var discussion: String {
        "Reads the journal, so the agent does not have to run. Requires root or the group systemd-journal. JSON has one object for each line."
    }

    @Flag(name: .shortAndLong, help: "Wait for new lines.")
    var follow = false

    @Option(
        help: "Omit older lines: an age such as 10m, or a local time such as '2026-12-24 18:30'.",
        transform: Self.time
    )
    var since: Date?

    @Option(name: [.customShort("n"), .long], help: "Begin with this many of the latest lines.")
    var lines: UInt32?

    @OptionGroup var selection: Unit
    @OptionGroup var output: OutputOptions

    /// Prints the selected journal entries. `text` formats an entry, or returns nil to skip it.
    func printEntries(
        of workers: [String],
        in runningUnit: String? = nil,
        includingOutput: Bool,
        mayBeEmpty: Bool = false,
        text: @escaping @Sendable (JournalEntry) -> String?
    )
        async throws
    {
        let named = self.selection.unit.map {
            $0.hasSuffix(".service") || $0.hasSuffix(".scope") ? $0 : "\($0).service"
        }
        let unit = if let known = runningUnit ?? named { known } else { await self.selection.defaultUnit() }
        func alternatives(for workers: [String]) -> [[String: String]] {
            var matches: [[String: String]] = []
            for agentField in includingOutput ? ["SYSLOG_IDENTIFIER", "AGENT"] : ["SYSLOG_IDENTIFIER"] {
                for unitField in ["_SYSTEMD_UNIT", "_SYSTEMD_USER_UNIT"] {
                    for identifier in Unit.identifiers(in: unit) {
                        let match = [agentField: identifier, unitField: unit].compactMapValues(\.self)
                        matches += workers.isEmpty ? [match] : workers.map { match.merging(["WORKER": $0]) { $1 } }
                    }
                }
            }
            return matches
        }
        // A name may be a prefix of names such as `NAME/a`, but the journal can match only whole values. In that case,
        // read the entries of all workers, and filter them here. A name without entries may still become a prefix.
        var (mayHaveLines, mustFilter) = (workers.isEmpty, false)
        var withoutLines: [String] = []
        for worker in workers {
            let isPrefix = try await JournalQuery.hasValue(of: "WORKER", beginningWith: "\(worker)/")
            let isKnown = try await !JournalQuery(matching: alternatives(for: [worker])).last(1).isEmpty
            if !isPrefix, !isKnown { withoutLines.append(worker) }
            mayHaveLines = mayHaveLines || isPrefix || isKnown
            mustFilter = mustFilter || isPrefix || !isKnown && self.follow
        }
        let hasWrongNames: Bool = mayHaveLines && !withoutLines.isEmpty
        if hasWrongNames {
            Terminal.printError(
                "the journal has no lines of \(withoutLines.abbreviated()): check the names, for example with the command '\(Unit.listCommand)'"
            )
        }
        var matches = alternatives(for: mustFilter ? [] : workers)
        let isSelected = { @Sendable (entry: JournalEntry) in
            workers.isEmpty || workers.contains { "\(entry["WORKER"] ?? "")/".hasPrefix("\($0)/") }
        }
        if mayHaveLines, !mayBeEmpty {
            mayHaveLines = try await !self.query(matches).last(1, where: isSelected).isEmpty
        }
        if !mayBeEmpty, !mayHaveLines {
            Terminal.printError(
                try await !JournalQuery(matching: Unit.identifiers(in: unit).map { ["SYSLOG_IDENTIFIER": $0] }).last(1)
                    .isEmpty
                    ? "the journal has no lines of this \(Unit.noun) or unit: check the names, for example with the command '\(Unit.listCommand)'"
                    : "the journal has no lines of \(Unit.program): run this on a host where it is a service of systemd, as root or in the group systemd-journal"
            )
            guard self.follow else { throw ExitCode.failure }
        }
        // Include the lines of systemd, because only they report that the agent was killed.
        let managers: [[String: String?]] = [
            ["_PID": "1", "UNIT": unit], ["_SYSTEMD_USER_UNIT": "init.scope", "USER_UNIT": unit],
        ]
        if workers.isEmpty {
            matches += managers.map { $0.compactMapValues(\.self) }
            // Include all other lines of the unit, because programs that use syslog(3) write to the journal directly,
            // and not through the agent.
            matches += ["_SYSTEMD_UNIT", "_SYSTEMD_USER_UNIT"].map { [$0: unit ?? "\(Unit.program).service"] }
        }
        try await self.printEntries(matching: matches) { entry in
            if entry.isFromSystemd, !entry.unit.hasPrefix(unit ?? Unit.program) { return nil }
            return isSelected(entry) ? text(entry) : nil
        }
        if hasWrongNames { throw ExitCode.failure }
    }

    private func printEntries(matching matches: [[String: String]], text: @escaping @Sendable (JournalEntry) -> String?)
        async throws
    {
        var start: JournalQuery.Start = self.since.map { .time($0) } ?? .beginning
        if let lines = self.lines {
            let entries = try await self.query(matches, from: start).last(Int(lines)) { text($0) != nil }
            for entry in entries { try self.print(entry, text: text(entry)) }
            guard self.follow else { return }
            start = entries.last.map { .after(cursor: $0.cursor) } ?? .end
        }
        try await self.query(matches, from: start).read(follow: self.follow) {
            try self.print($0, text: text($0))
        }
    }

    private func query(_ matches: [[String: String]], from start: JournalQuery.Start = .beginning) -> JournalQuery {
        var query = JournalQuery(matching: matches, from: start)
        query.selectedFields = JournalEntry.usedFields
        return query
    }

    private func print(_ entry: JournalEntry, text: String?) throws {
        guard let text else { return }
        try self.output.print(json: entry.json(for: Unit.self).description, text: entry.line(with: text))
    }

    private static func time(_ argument: String) throws -> Date {
        if let age = DurationArgument(argument: argument) { return Date() - Double(age.milliseconds) / 1_000 }
        if let time = try? Date(argument, strategy: .iso8601) { return time }
        // The argument is a local time without a time zone. Parse it as UTC to get its date and time fields, and then
        // interpret these fields in the local time zone.
        guard let rest = [10: "T00:00:00Z", 16: ":00Z", 19: "Z"][argument.count],
            let time = try? Date(argument.replacing(" ", with: "T") + rest, strategy: .iso8601)
        else { throw ValidationError("use an age such as 10m or 48h, or a time such as '2026-12-24 18:30'") }
        var (seconds, parts) = (time_t(time.timeIntervalSince1970), tm())
        gmtime_r(&seconds, &parts)
        parts.tm_isdst = -1
        return Date(timeIntervalSince1970: Double(mktime(&parts)))
    }
}

extension JournalEntry {
    /// All fields that this file reads.
    fileprivate static let usedFields = [
        "MESSAGE", "PRIORITY", "SYSLOG_IDENTIFIER", "SYSLOG_PID", "_PID", "_UID", "UNIT", "USER_UNIT", "_SYSTEMD_UNIT",
        "_SYSTEMD_USER_UNIT", "WORKER", "EVENT", "MESSAGE_ID", "GENERATION", "ATTEMPT", "REASON", "NEXT_TRY",
    ]

    fileprivate var message: String { self["MESSAGE"] ?? "" }
    fileprivate var isFromSystemd: Bool { self["_PID"] == "1" || self["_SYSTEMD_USER_UNIT"] == "init.scope" }
    fileprivate var processField: String { self["SYSLOG_PID"] == nil ? "_PID" : "SYSLOG_PID" }
    /// The systemd unit that the entry is about. It identifies the source more reliably than the program name: other
    /// programs can log under the agent's name, but they cannot fake the name of a system unit.
    fileprivate var unit: String {
        (self.isFromSystemd ? self["USER_UNIT"] ?? self["UNIT"] : self["_SYSTEMD_USER_UNIT"] ?? self["_SYSTEMD_UNIT"])
            ?? "unknown"
    }

    /// The id of the user if the entry comes from a user unit, and nil otherwise. The name alone does not identify such
    /// a unit, because users can give their units any name.
    fileprivate var unitOwner: String? { self["_SYSTEMD_USER_UNIT"] == nil ? nil : self["_UID"] }

    fileprivate var level: String {
        switch self["PRIORITY"] {
        case "6", nil: "info"
        case "3": "error"
        case "4": "warning"
        case "5": "notice"
        case "7": "debug"
        default: "critical"
        }
    }

    /// Returns the time and the source of this entry, followed by `text`, for a terminal.
    fileprivate func line(with text: String) -> String {
        let unit = self.unit
        let name = unit.hasSuffix(".service") ? String(unit.dropLast(".service".count)) : unit
        let process = self.isFromSystemd ? "systemd" : self[self.processField] ?? ""
        let line =
            "\(self.time.localText("%F %T")) \(name)\(self.unitOwner.map { "(user \($0))" } ?? "")[\(process)] \(text)"
        guard line.hasControlCharacters else { return line }
        // Remove the codes for colours. Indent further lines, so that they cannot be mistaken for separate entries.
        let plain = line.utf8.contains(0x1B) ? line.replacing(/\e\[[0-9;]*m/, with: "") : line
        return plain.escapedForTerminal.replacing("\t", with: "    ").replacing("\n", with: "\n    ")
    }

    fileprivate func json(for agent: (some JournalUnit).Type) -> JSONValue {
        func number(_ field: String) -> JSONValue? { .number(self[field].flatMap { UInt64($0) }) }
        return .members([
            "time": .string(self.time.logText),
            "unit": .string(self.unit), "unit-owner": .text(self.unitOwner), "pid": number(self.processField),
            "level": .string(self.level),
            "message": .string(self.message),
            "event": .text(self["EVENT"].map { agent.eventNames[$0] ?? $0 }), "message-id": .text(self["MESSAGE_ID"]),
            agent.noun: .text(self["WORKER"]),
            "generation": number("GENERATION"), "attempt": number("ATTEMPT"), "reason": .text(self["REASON"]),
            "next-try": .text(self["NEXT_TRY"]), "cursor": .string(self.cursor),
        ])
    }
}
