import DependencyEngine
import DependencyEngineTools
import HoldfastWire

/// What the commands of a stack print with `--format json`. Users rely on these keys.
extension StackWording {
    func json(of status: AgentStatus, workers: [ManifoldReport]) -> JSONValue {
        ["healthy": .bool(status.healthy), "text": .string(status.text), "programs": .array(workers.map(self.json))]
    }

    private func json(of program: ManifoldReport) -> JSONValue {
        let needs = program.inputs.map {
            JSONValue.members([
                "name": .text($0.name), "kind": .text($0.kind.rawValue), "available": .bool($0.available),
            ])
        }
        return .members([
            "name": .text(program.name), "state": self.json(program.state, label: program.label),
            "reason": .text(program.reason), "needs": .array(needs), "standby": program.standby ? true : nil,
            "generation": .count(program.generation), "attempt": .count(program.attempt),
            "start-count": .count(program.startCount), "failure-count": .count(program.failureCount),
            "last-error": .text(program.lastError), "stop-error": .text(program.stopError),
            "retry-in-ms": .count(program.retryInMilliseconds), "ready-for-ms": .count(program.readyForMilliseconds),
            "unchanged-for-ms": .count(program.unchangedForMilliseconds), "abandoned": .count(program.abandoned),
            "declared-at": .text(program.declaredAt), "origin": .text(program.origin),
            "details": program.details.map { JSONValue($0) }, "details-missing": .text(program.detailsMissing),
        ])
    }

    func json(of cause: Explanation) -> JSONValue {
        .members([
            "name": .text(cause.name), "kind": .text(cause.kind?.rawValue),
            "state": self.json(cause.state, label: cause.label), "reason": .text(cause.reason),
            "origin": .text(cause.origin), "attempt": .count(cause.attempt), "last-error": .text(cause.lastError),
            "retry-in-ms": .count(cause.retryInMilliseconds), "because": .array(cause.because.map(self.json)),
        ])
    }

    func json(of impact: Impact) throws -> JSONValue {
        try .members([
            "name": .text(impact.name), "state": self.json(impact.state), "stops": JSONValue(encoding: impact.stops),
            "starts": JSONValue(encoding: impact.starts), "emptied": JSONValue(encoding: impact.interruptedInputs),
            "own-gap-ms": .time(impact.ownGapInMilliseconds), "gap-ms": .time(impact.gapInMilliseconds),
            "least": .bool(impact.isLowerBound),
        ])
    }

    func json(of timeline: Timeline) throws -> JSONValue {
        try .members([
            "now-ms": .time(timeline.now), "run-ms": .time(timeline.runAt), "forgotten": .count(timeline.forgotten),
            "start-settled-ms": .time(timeline.startSettled), "rows": .array(timeline.rows.map(self.json)),
            "start": timeline.start.map(self.json), "restart": timeline.bounce.map(self.json),
            "blame": JSONValue(encoding: timeline.blame),
        ])
    }

    private func json(of row: Timeline.Row) -> JSONValue {
        let spans = row.spans.map {
            JSONValue.members([
                "state": self.json($0.state), "generation": .count($0.generation), "begin-ms": .time($0.begin),
                "end-ms": .time($0.end),
            ])
        }
        let marks = row.marks.map { JSONValue.members(["kind": .text(self.name(of: $0.kind)), "at-ms": .time($0.at)]) }
        return .members([
            "name": .text(row.name), "state": self.json(row.state), "spans": .array(spans), "marks": .array(marks),
            "first-began-ms": .time(row.firstBegan), "first-ready-ms": .time(row.firstReady),
            "start-ms": .time(row.startTook), "stop-ms": .time(row.stopTook),
        ])
    }

    private func json(of chain: Timeline.Chain) -> JSONValue {
        let steps = chain.steps.map {
            JSONValue.members([
                "name": .text($0.name), "state": self.json($0.state), "begin-ms": .time($0.begin),
                "end-ms": .time($0.end),
            ])
        }
        return ["steps": .array(steps)]
    }

    private func json(_ state: ManifoldState, label: String? = nil) -> JSONValue {
        .string(label ?? self.name(of: state))
    }
}

extension JSONValue {
    fileprivate static func count(_ number: Int?) -> JSONValue? { number.map { .int(Int64($0)) } }
    fileprivate static func time(_ milliseconds: Double?) -> JSONValue? { milliseconds.map { .double($0) } }
}
