import HoldfastController
import HoldfastUtilities
import NIOCore

/// The current Raft status, and the streams that report its changes to other workers. Thread-safe.
///
/// Each observer is the continuation of an `AsyncStream`. Do not call its `yield` while holding the lock of `state`,
/// because two threads could then wait for each other:
///
/// - One thread has acquired the lock of `state` and calls `yield`. To wake the task that reads the stream, `yield`
///   must lock this task.
/// - The other thread cancels this task. It has locked the task and calls `onTermination`, which needs the lock of
///   `state`.
final class StatusFeed: Sendable {
    private struct State {
        var status: RaftStatus
        var lastObserver = 0
        var observers: [Int: AsyncStream<RaftStatus>.Continuation] = [:]
        var isFinished = false
    }

    private let state: Locked<State>
    /// Held while the status changes and the observers are notified, so that all observers receive the changes in the
    /// same order. `onTermination` never acquires this lock.
    private let order = Locked(())

    init(_ status: RaftStatus) {
        var status: RaftStatus = status
        status.replica = .starting(since: .sinceBoot())
        self.state = Locked(State(status: status))
    }

    var current: RaftStatus { self.state.withLock { $0.status } }

    /// Replaces the status, and sets its `replica`. Observers are not notified if only the log indexes have changed.
    func publish(_ status: RaftStatus) {
        self.order.withLock { _ in
            var status: RaftStatus = status
            let previous: RaftStatus = self.current
            status.replica = previous.replica
            if status.isCurrent != previous.isCurrent {
                status.replica = status.isCurrent ? .current(since: .sinceBoot()) : .outdated(since: .sinceBoot())
            }
            let observers = self.state.withLock { state in
                defer { state.status = status }
                return status.isVisiblyDifferent(from: state.status) ? Array(state.observers.values) : []
            }
            for observer in observers { observer.yield(status) }
        }
    }

    /// Returns a stream that contains the current status and then each change. A slow reader receives only the latest
    /// status.
    func changes() -> AsyncStream<RaftStatus> {
        let (stream, continuation) = AsyncStream.makeStream(of: RaftStatus.self, bufferingPolicy: .bufferingNewest(1))
        self.order.withLock { _ in
            let (status, observer) = self.state.withLock { state -> (RaftStatus, Int?) in
                guard !state.isFinished else { return (state.status, nil) }
                state.lastObserver += 1
                state.observers[state.lastObserver] = continuation
                return (state.status, state.lastObserver)
            }
            continuation.yield(status)
            guard let observer else { return continuation.finish() }
            continuation.onTermination = { [weak self] _ in
                self?.state.withLock { _ = $0.observers.removeValue(forKey: observer) }
            }
        }
        return stream
    }

    /// Ends all streams.
    func finish() {
        let observers = self.state.withLock { state in
            state.isFinished = true
            defer { state.observers = [:] }
            return state.observers.values
        }
        for observer in observers { observer.finish() }
    }
}

extension RaftStatus {
    fileprivate func isVisiblyDifferent(from other: RaftStatus) -> Bool {
        self.role != other.role || self.term != other.term || self.leader != other.leader
            || self.isServing != other.isServing || self.accountsVersion != other.accountsVersion
    }
}

/// Sends the lease events of applied log entries to all readers. Thread-safe.
final class EventBroadcaster: Sendable {
    private struct Reader {
        weak var buffer: EventBuffer?
    }

    private struct State {
        /// The current readers. `nil` after `finish` was called.
        var readers: [Reader]? = []
        /// The index of the latest applied log entry.
        var lastIndex: UInt64 = 0
    }

    private let state = Locked(State())

    /// Returns a stream of all events from now on. It ends when the Raft worker stops.
    ///
    /// The first element contains no events, only the index of the last applied log entry. The events of all later
    /// entries follow.
    func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool = { _ in false }) -> AsyncStream<LeaseEvents>
    {
        let buffer = EventBuffer(handleDirectly: handleDirectly)
        let isOpen = self.state.withLock { state -> Bool in
            guard state.readers != nil else { return false }
            state.readers?.removeAll { $0.buffer == nil }
            state.readers?.append(Reader(buffer: buffer))
            // Calling `append` under the lock is usually not allowed, because it can resume a task that waits for
            // events. It is safe here, because the buffer is new and no task waits for it yet.
            buffer.append(LeaseEvents(index: state.lastIndex, events: [], gap: true))
            return true
        }
        if !isOpen { buffer.finish() }
        return AsyncStream { await buffer.next() }
    }

    /// Sends the events of an applied log entry to all readers. Call this for entries without events too, so that
    /// `lastIndex` is correct.
    func publish(_ events: LeaseEvents) {
        let buffers = self.state.withLock { state -> [EventBuffer] in
            state.lastIndex = max(state.lastIndex, events.index)
            return events.events.isEmpty && events.revoking.isEmpty && !events.gap
                ? [] : (state.readers ?? []).compactMap(\.buffer)
        }
        for buffer in buffers { buffer.append(events) }
    }

    func finish() {
        let buffers = self.state.withLock { state in
            defer { state.readers = nil }
            return (state.readers ?? []).compactMap(\.buffer)
        }
        for buffer in buffers { buffer.finish() }
    }
}

/// A buffer with the events for one reader. Thread-safe.
///
/// If the reader is too slow, the oldest events are dropped, and the next element reports a gap. An `AsyncStream` with
/// a limited buffer would drop events without reporting it.
final class EventBuffer: Sendable {
    private struct State {
        var buffer: CircularBuffer<LeaseEvents> = []
        var reader: CheckedContinuation<LeaseEvents?, Never>?
        var isFinished = false
    }

    private let limit: Int
    private let state = Locked(State())

    /// See `RaftService.events(handleDirectly:)`.
    private let handleDirectly: @Sendable (LeaseEvents) -> Bool

    init(limit: Int = 1_024, handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool = { _ in false }) {
        self.limit = limit
        self.handleDirectly = handleDirectly
    }

    /// Passes the events to the reader, or stores them until the reader asks for them. Call this from one thread at a
    /// time.
    func append(_ events: LeaseEvents) {
        // Use `handleDirectly` only while the reader is waiting. The reader has then handled all earlier events, so
        // these events cannot overtake them.
        if self.state.withLock({ $0.reader != nil }), self.handleDirectly(events) { return }
        let reader = self.state.withLock { state -> CheckedContinuation<LeaseEvents?, Never>? in
            guard !state.isFinished else { return nil }
            if let reader = state.reader {
                state.reader = nil
                return reader
            }
            state.buffer.append(events)
            if state.buffer.count > self.limit {
                state.buffer.removeFirst()
                state.buffer[state.buffer.startIndex].gap = true
            }
            return nil
        }
        reader?.resume(returning: events)
    }

    /// Returns the next events, and waits for them if necessary. Returns `nil` if the buffer is empty and the stream
    /// has ended, because `finish` was called or the reader's task was cancelled.
    func next() async -> LeaseEvents? {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let result = self.state.withLock { state -> LeaseEvents?? in
                    if let first = state.buffer.popFirst() { return .some(first) }
                    if state.isFinished || state.reader != nil { return .some(nil) }
                    state.reader = continuation
                    return nil
                }
                if let result { continuation.resume(returning: result) }
            }
        } onCancel: {
            self.finish()
        }
    }

    /// Ends the stream of events. Later events are ignored, but events in the buffer can still be read.
    func finish() {
        let reader = self.state.withLock { state in
            state.isFinished = true
            defer { state.reader = nil }
            return state.reader
        }
        reader?.resume(returning: nil)
    }
}
