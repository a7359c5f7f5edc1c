import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// A Raft service whose status and log the test controls.
final class FakeRaft: RaftService {
    struct Stopped: Error {}

    private struct State: Sendable {
        var status: RaftStatus
        var machine = LeaseState()
        var statusReaders: [CountedStream<RaftStatus>] = []
        var eventReaders: [CountedStream<LeaseEvents>] = []
        var handleDirectly: (@Sendable (LeaseEvents) -> Bool)?
        var ticks = 0
        var lastRead: Any.Type = Never.self
        var waiters: [(index: UInt64, body: @Sendable (Bool) -> Void)] = []
        var isStopped = false
    }

    private let state: Locked<State>

    init(id: UInt64 = 1, leader: UInt64? = nil, term: UInt64 = 1, isServing: Bool = true, state: LeaseState = .init()) {
        self.state = .init(State(status: .of(id, leader: leader, term: term, isServing: isServing), machine: state))
    }

    // MARK: Control by the test

    func lead(by leader: UInt64?, term: UInt64, isServing: Bool = true) {
        self.set(.of(self.status.id, leader: leader, term: term, isServing: isServing))
    }

    func set(_ status: RaftStatus) {
        let readers = self.state.withLock { state in
            var status = status
            status.appliedIndex = state.status.appliedIndex
            state.status = status
            return state.statusReaders
        }
        for reader in readers { reader.yield(status) }
    }

    /// Applies operations as one log entry, and returns their results.
    ///
    /// `clock` is the new global time in milliseconds. If it is `nil`, global time does not change. Streams that
    /// `events()` has returned receive the events of the entry, unless `sendsEvents` is false.
    @discardableResult
    func apply(_ operations: [LeaseOperation] = [], clock: UInt64? = nil, sendsEvents: Bool = true) -> [OperationResult]
    {
        let (results, entry, readers, waiters) = self.state.withLock { state in
            let clock = clock.map { GlobalTime(milliseconds: $0) } ?? state.machine.globalTime
            let entry = LeaseBatch(clock: clock, operations: operations).encoded()
            let (results, events) = (try? state.machine.apply(entry: entry)) ?? ([], [])
            state.status.appliedIndex += 1
            let index = state.status.appliedIndex
            let waiters = state.waiters.filter { $0.index <= index }
            state.waiters.removeAll { $0.index <= index }
            return (results, LeaseEvents(index: index, events: events, gap: false), state.eventReaders, waiters)
        }
        for waiter in waiters { waiter.body(true) }
        if sendsEvents { for reader in readers { reader.yield(entry) } }
        return results
    }

    /// Passes events to the direct handler of the latest event reader, on the current thread and without the reader's
    /// stream, as the real Raft service does. Returns whether the handler has processed them.
    func offerDirectly(_ events: LeaseEvents) -> Bool {
        self.state.withLock { $0.handleDirectly }?(events) ?? false
    }

    func sendGap() {
        let (index, readers) = self.state.withLock { ($0.status.appliedIndex, $0.eventReaders) }
        for reader in readers { reader.yield(LeaseEvents(index: index, events: [], gap: true)) }
    }

    func stop() {
        let (statusReaders, eventReaders, waiters) = self.state.withLock { state in
            state.isStopped = true
            defer { state.waiters = [] }
            return (state.statusReaders, state.eventReaders, state.waiters)
        }
        for waiter in waiters { waiter.body(false) }
        for reader in statusReaders { reader.finish() }
        for reader in eventReaders { reader.finish() }
    }

    func estimateTime(_ milliseconds: UInt64) {
        self.state.withLock { $0.machine.estimatedTime = GlobalTime(milliseconds: milliseconds) }
    }

    var ticks: Int { self.state.withLock { $0.ticks } }
    /// The type of the value that the last call of `read` returned.
    var lastRead: Any.Type { self.state.withLock { $0.lastRead } }
    var readersOfBothStreams: Int { self.state.withLock { min($0.statusReaders.count, $0.eventReaders.count) } }
    /// Whether everything that was sent to the streams of `statusChanges()` and `events()` has been processed.
    var isCaughtUp: Bool {
        self.state.withLock { state in
            state.statusReaders.allSatisfy(\.isConsumed) && state.eventReaders.allSatisfy(\.isConsumed)
        }
    }
    var statusReaderCount: Int { self.state.withLock { $0.statusReaders.count } }

    // MARK: RaftService

    var status: RaftStatus { self.state.withLock { $0.status } }

    var statistics: RaftStatistics { RaftStatistics(status: self.status) }
    func statusChanges() -> AsyncStream<RaftStatus> {
        let reader = CountedStream<RaftStatus>()
        self.state.withLock { state in
            reader.yield(state.status)
            state.statusReaders.append(reader)
        }
        return reader.stream
    }

    func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value {
        try self.state.withLock { state in
            state.lastRead = Value.self
            return try body(state.machine)
        }
    }

    var globalTime: GlobalTime { self.state.withLock { $0.machine.globalTime } }

    func ping() async {}

    /// Calls `body` with `true` when the entry with this index is applied, or with `false` when the test calls `stop`.
    /// Ignores the deadline.
    func whenApplied(_ index: UInt64, deadline: Uptime, _ body: @escaping @Sendable (Bool) -> Void) {
        let answer = self.state.withLock { state -> Bool? in
            if state.status.appliedIndex >= index { return true }
            if state.isStopped { return false }
            state.waiters.append((index, body))
            return nil
        }
        if let answer { body(answer) }
    }

    func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool) -> AsyncStream<LeaseEvents> {
        let reader = CountedStream<LeaseEvents>()
        self.state.withLock { state in
            reader.yield(LeaseEvents(index: state.status.appliedIndex, events: [], gap: true))
            state.eventReaders.append(reader)
            state.handleDirectly = handleDirectly
        }
        return reader.stream
    }

    func tickClock() { self.state.withLock { $0.ticks += 1 } }
}

extension RaftStatus {
    static func of(_ id: UInt64, leader: UInt64?, term: UInt64, isServing: Bool) -> RaftStatus {
        var status = RaftStatus(
            id: id,
            role: leader == id ? .leader : leader == nil ? .candidate : .follower,
            term: term,
            commitIndex: 0,
            appliedIndex: 0,
            leader: leader.map { Leader(id: $0, address: "controller-\($0):17070") },
            isServing: leader == id && isServing
        )
        status.isCaughtUp = leader != nil
        return status
    }
}
