import HoldfastUtilities
import Logging
import Synchronization

/// Sends events to the observers and to the log. Each of these receivers has a buffer of limited size. A slow receiver
/// loses the oldest events, and does not delay the others.
final class EventBroadcast: Sendable {
    private struct State {
        var observers: [UInt64: AsyncStream<EngineEvent>.Continuation] = [:]
        var lastObserver: UInt64 = 0
        var log: AsyncStream<LogEntry>.Continuation?
        var isFinished = false
    }

    private let state = Locked(State())
    /// Whether `State.observers` has any elements. This can be read without the lock.
    private let isObserved = Atomic(false)

    /// Whether there are observers. This may still be true for a moment after the last one was removed.
    var hasObservers: Bool { self.isObserved.load(ordering: .acquiring) }

    private func change<Result>(_ body: (inout State) -> Result) -> Result {
        self.state.withLock { state in
            defer { self.isObserved.store(!state.observers.isEmpty, ordering: .releasing) }
            return body(&state)
        }
    }

    func observe(capacity: Int) -> AsyncStream<EngineEvent> {
        let (stream, continuation) = AsyncStream.makeStream(
            of: EngineEvent.self,
            bufferingPolicy: .bufferingNewest(capacity)
        )
        let id = self.change { state -> UInt64? in
            guard !state.isFinished else { return nil }
            state.lastObserver += 1
            state.observers[state.lastObserver] = continuation
            return state.lastObserver
        }
        if let id {
            continuation.onTermination = { [weak self] _ in
                _ = self?.change { $0.observers.removeValue(forKey: id) }
            }
        } else {
            continuation.finish()
        }
        return stream
    }

    /// Returns a sequence of the events to write to the log. Call this only once.
    func openLog(capacity: Int) -> AsyncStream<LogEntry> {
        let (stream, continuation) = AsyncStream.makeStream(
            of: LogEntry.self,
            bufferingPolicy: .bufferingNewest(capacity)
        )
        self.change { $0.log = continuation }
        return stream
    }

    /// Sends an event to all observers.
    func send(_ event: EngineEvent) {
        for observer in self.state.withLock({ Array($0.observers.values) }) { observer.yield(event) }
    }

    func log(_ entry: LogEntry) { self.state.withLock { $0.log }?.yield(entry) }

    func finish() {
        let (observers, log) = self.change { state in
            state.isFinished = true
            return (state.observers.values, state.log.take())
        }
        log?.finish()
        for observer in observers { observer.finish() }
    }
}

/// An event for the log.
struct LogEntry: Sendable {
    let event: EngineEvent
    /// If `level` and `message` are set, they replace the event's own level and text.
    var level: Logger.Level?
    var message: String?

    func write(to logger: Logger) { self.event.log(to: logger, level: self.level, message: self.message) }
}
