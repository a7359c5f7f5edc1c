import HoldfastUtilities
package import NIOCore
import NIOPosix

/// Passes values from any thread to one event loop.
///
/// If several values are added while the event loop is busy, it then receives all of them together. So a connection
/// can, for example, send several responses with one flush.
package final class EventLoopQueue<Value: Sendable>: Sendable {
    private struct State: Sendable {
        var values: [Value] = []
        var isScheduled = false
        /// Whether the delivery has been postponed to collect more values; see `expectingMore` of `append`. The event
        /// loop that added a value schedules the delivery after it has run its own queued tasks.
        var isDeferred = false
        /// Receives the values on the event loop. `nil` after the queue was closed.
        var deliver: (@Sendable ([Value]) -> Void)?
    }

    private let state: Locked<State>
    private let eventLoop: any EventLoop

    /// Creates a queue that passes its values to `deliver`, in order and on `eventLoop`. The queue retains `deliver`
    /// until `close()` is called.
    package init(eventLoop: any EventLoop, deliver: @escaping @Sendable ([Value]) -> Void) {
        self.eventLoop = eventLoop
        self.state = Locked(State(deliver: deliver))
    }

    /// Adds a value. If the queue is closed, drops the value and returns false.
    ///
    /// - Parameter expectingMore: pass true if more values will probably follow soon. If the caller runs on another
    ///   event loop, the delivery then waits until that loop has run its queued tasks. For example, Raft adds the
    ///   responses for a whole log entry in one task, and delivering each one at once would cause many small writes.
    @discardableResult
    package func append(_ value: Value, expectingMore: Bool = false) -> Bool {
        let sender = expectingMore && !self.eventLoop.inEventLoop ? MultiThreadedEventLoopGroup.currentEventLoop : nil
        let (isOpen, mustSchedule) = self.state.withLock { state in
            guard state.deliver != nil else { return (false, false) }
            state.values.append(value)
            guard sender != nil else { return (true, !exchange(&state.isScheduled, with: true)) }
            return (true, !state.isScheduled && !exchange(&state.isDeferred, with: true))
        }
        if mustSchedule, let sender {
            sender.execute { self.scheduleDelivery() }
        } else if mustSchedule {
            self.scheduleDelivery()
        }
        return isOpen
    }

    private func scheduleDelivery() {
        self.eventLoop.execute {
            let (values, deliver) = self.state.withLock { state in
                (state.isScheduled, state.isDeferred) = (false, false)
                return (exchange(&state.values, with: []), state.deliver)
            }
            if !values.isEmpty { deliver?(values) }
        }
    }

    /// Closes the queue, and returns the values that have not been delivered yet.
    package func close() -> [Value] {
        self.state.withLock { state in
            state.deliver = nil
            defer { state.values = [] }
            return state.values
        }
    }
}
