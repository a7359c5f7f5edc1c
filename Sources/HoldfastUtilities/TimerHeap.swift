import HeapModule

/// Identifies a timer in a `TimerHeap`.
package struct TimerID: Hashable, Sendable {
    fileprivate let number: UInt64
}

private struct Entry: Comparable {
    let time: Duration
    let id: TimerID

    static func < (left: Entry, right: Entry) -> Bool { (left.time, left.id.number) < (right.time, right.id.number) }
}

/// Timers with a value each, ordered by their time. Timers with the same time keep the order in which they were added.
///
/// This type reads no clock. Adding, cancelling and removing a timer take O(log n) on average.
package struct TimerHeap<Value: Sendable>: Sendable {
    package typealias Timer = (id: TimerID, time: Duration, value: Value)

    /// The timers ordered by time. Cancelled timers are removed lazily, so the heap can contain some, but its earliest
    /// entry is never a cancelled one.
    private var order = Heap<Entry>()
    private var values: [TimerID: Value] = [:]
    private var lastNumber: UInt64 = 0

    package init() {}

    package var count: Int { self.values.count }
    package var nextTime: Duration? { self.order.min?.time }

    package var first: Timer? {
        guard let entry = self.order.min, let value = self.values[entry.id] else { return nil }
        return (entry.id, entry.time, value)
    }

    package mutating func insert(_ value: Value, at time: Duration) -> TimerID {
        let id: TimerID = self.newID()
        self.insert((id, time, value))
        return id
    }

    /// Returns an id for a timer that may be inserted later.
    package mutating func newID() -> TimerID {
        self.lastNumber += 1
        return TimerID(number: self.lastNumber)
    }

    package mutating func insert(_ timer: Timer) {
        self.values[timer.id] = timer.value
        self.order.insert(Entry(time: timer.time, id: timer.id))
    }

    /// Removes a timer and returns its value. Returns nil if there is no such timer any more.
    @discardableResult
    package mutating func cancel(_ id: TimerID?) -> Value? {
        guard let id, let value = self.values.removeValue(forKey: id) else { return nil }
        if self.order.count > 64 + 2 * self.values.count {
            self.order = Heap(self.order.unordered.filter { self.values.keys.contains($0.id) })
        }
        while let entry = self.order.min, !self.values.keys.contains(entry.id) { self.order.removeMin() }
        return value
    }

    package mutating func cancelAll(where isCancelled: (Timer) -> Bool) {
        for entry in self.order.unordered {
            if let value = self.values[entry.id], isCancelled((entry.id, entry.time, value)) { self.cancel(entry.id) }
        }
    }

    /// Removes the earliest timer if its time has come, and returns its value.
    package mutating func popDue(now: Duration) -> Value? {
        guard let entry = self.order.min, entry.time <= now else { return nil }
        return self.cancel(entry.id)
    }
}
