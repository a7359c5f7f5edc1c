import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities
import Testing

/// Random numbers that are the same for the same seed.
struct Seeded: RandomNumberGenerator {
    private var generator: SeededGenerator

    init(_ seed: UInt64) { self.generator = SeededGenerator(seed: seed) }

    mutating func next() -> UInt64 { self.generator.next() }

    mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &self) < percent }

    mutating func pick<Element>(_ elements: [Element]) -> Element {
        elements[Int.random(in: 0..<elements.count, using: &self)]
    }
}

func key(_ name: String, model: String = "model", namespace: String = "lease") -> LeaseKey {
    LeaseKey(namespace: namespace, model: model, name: name)
}

func at(_ milliseconds: UInt64) -> GlobalTime { GlobalTime(milliseconds: milliseconds) }

/// A lease state with short methods to apply commands.
struct Scene {
    var state = LeaseState()
    /// The version of the next log entries.
    var version = FormatSet.newest.logEntry
    private var lastID: UInt64 = 0

    /// Creates an operation with a new id. Its time limit, `notAfter`, is one minute later than the global time.
    mutating func operation(_ command: LeaseCommand) -> LeaseOperation {
        self.lastID += 1
        return LeaseOperation(
            id: OperationID(high: 7, low: self.lastID),
            notAfter: self.state.globalTime.advanced(byMilliseconds: 60_000),
            command: command
        )
    }

    @discardableResult
    mutating func apply(_ command: LeaseCommand, clock: UInt64 = 0) -> OperationResult {
        self.state.apply(LeaseBatch(clock: at(clock), operations: [self.operation(command)], version: self.version))
            .results[0]
    }

    mutating func apply(_ operation: LeaseOperation, clock: UInt64 = 0) -> (OperationResult, [LeaseEvent]) {
        let applied = self.state.apply(LeaseBatch(clock: at(clock), operations: [operation], version: self.version))
        return (applied.results[0], applied.events)
    }

    @discardableResult
    mutating func tick(_ clock: UInt64) -> [LeaseEvent] {
        self.state.apply(LeaseBatch(clock: at(clock), operations: [], version: self.version)).events
    }

    @discardableResult
    mutating func claim(
        _ name: String = "db",
        by holder: Holder,
        for milliseconds: UInt64 = 5_000,
        clock: UInt64 = 0
    ) -> OperationResult {
        self.apply(.claim(key(name), holder: holder, milliseconds: milliseconds), clock: clock)
    }

    @discardableResult
    mutating func extend(
        _ name: String = "db",
        by holder: Holder,
        for milliseconds: UInt64 = 5_000,
        clock: UInt64 = 0
    ) -> OperationResult {
        self.apply(.extend(key(name), holder: holder, milliseconds: milliseconds), clock: clock)
    }

    @discardableResult
    mutating func revoke(
        _ name: String = "db",
        by holder: Holder?,
        force: Bool = false,
        clock: UInt64 = 0
    ) -> OperationResult {
        self.apply(.revoke(key(name), holder: holder, force: force), clock: clock)
    }

    @discardableResult
    mutating func pin(_ name: String = "db", by entity: String, clock: UInt64 = 0) -> OperationResult {
        self.apply(.pin(key(name), entity: entity), clock: clock)
    }

    @discardableResult
    mutating func unpin(_ name: String = "db", by entity: String?, clock: UInt64 = 0) -> OperationResult {
        self.apply(.unpin(key(name), entity: entity), clock: clock)
    }
}

func granted(_ holder: Holder, _ token: UInt64, _ remaining: UInt64, version: UInt64 = 0) -> OperationResult {
    let token = FencingToken(token)
    return .granted(
        Grant(holder: holder, token: token, remainingMilliseconds: remaining, sessionVersion: version)
    )
}

func held(_ holder: Holder, _ token: UInt64, _ remaining: UInt64, isPinned: Bool = false) -> OperationResult {
    var grant = Grant(holder: holder, token: FencingToken(token), remainingMilliseconds: remaining)
    grant.isPinned = isPinned
    return .held(by: grant)
}

/// Throws an error if the condition is false. This is faster than `#require`, because it creates the text `place` only
/// for an error.
func check(
    _ condition: Bool,
    _ place: @autoclosure () -> String,
    sourceLocation: SourceLocation = #_sourceLocation
) throws {
    if !condition { try #require(Bool(false), "\(place())", sourceLocation: sourceLocation) }
}

extension LeaseState {
    /// Encodes a batch and applies it as a log entry, as controllers do.
    mutating func apply(_ batch: LeaseBatch) -> (results: [OperationResult], events: [LeaseEvent]) {
        do {
            return try self.apply(entry: batch.encoded())
        } catch {
            Issue.record("an encoded batch cannot be read: \(error)")
            return ([], [])
        }
    }
}
