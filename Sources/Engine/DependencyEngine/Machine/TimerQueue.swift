import DequeModule
import HeapModule

/// The timers of all manifolds, earliest first.
///
/// To cancel a timer, `EngineMachine` removes the timer's id from the `MachineNode`. The timer itself usually stays in
/// the queue, and is ignored when its time has come.
///
/// Most timers use one of a few delays. Timers with the same delay fire in the order in which they were added, so they
/// are stored in simple queues, which are faster than a heap. All other timers are stored in a heap.
struct TimerQueue: Sendable {
    typealias TimerID = UInt64

    struct Timer: Sendable, Comparable {
        let at: Duration
        /// Increases with each new timer. If two timers have the same time, the one with the lower id fires first.
        let id: TimerID
        let manifold: ManifoldID

        static func < (left: Timer, right: Timer) -> Bool {
            left.at != right.at ? left.at < right.at : left.id < right.id
        }
    }

    private static let queueLimit = 8

    private var queues: [Deque<Timer>] = []
    private var heap = Heap<Timer>()
    private var lastID: TimerID = 0

    var count: Int { self.queues.reduce(self.heap.count) { $0 + $1.count } }

    var first: Timer? {
        var first = self.heap.min
        for queue in self.queues {
            guard let timer = queue.first else { continue }
            if first.map({ timer < $0 }) ?? true { first = timer }
        }
        return first
    }

    mutating func insert(at: Duration, for manifold: ManifoldID) -> TimerID {
        self.lastID += 1
        let timer = Timer(at: at, id: self.lastID, manifold: manifold)
        if let queue = self.queue(for: at) {
            self.queues[queue].append(timer)
        } else {
            self.heap.insert(timer)
        }
        return timer.id
    }

    @discardableResult
    mutating func popFirst() -> Timer? {
        guard let first = self.first else { return nil }
        guard let queue = self.queues.firstIndex(where: { $0.first?.id == first.id }) else { return self.heap.popMin() }
        self.queues[queue].removeFirst()
        // An empty queue may still have memory for many timers, so release it.
        if self.queues[queue].isEmpty { self.queues[queue] = [] }
        return first
    }

    mutating func removeAll(where shouldRemove: (Timer) -> Bool) {
        for queue in self.queues.indices { self.queues[queue].removeAll(where: shouldRemove) }
        self.heap = Heap(self.heap.unordered.filter { !shouldRemove($0) })
    }

    /// Returns the index of the queue for a timer that fires at `at`. Returns nil if the timer must be stored in the
    /// heap.
    ///
    /// The last timer of the queue must not fire later than the new one, so that the queue stays ordered. If several
    /// queues fit, the one whose last timer fires latest is used. If none fits, a new queue is added, unless there are
    /// already `queueLimit` queues.
    private mutating func queue(for at: Duration) -> Int? {
        var best: (queue: Int, end: Duration)?
        for (index, queue) in self.queues.enumerated() {
            let end = queue.last?.at ?? .zero
            if end <= at, best.map({ end > $0.end }) ?? true { best = (index, end) }
        }
        if let best { return best.queue }
        guard self.queues.count < Self.queueLimit else { return nil }
        self.queues.append([])
        return self.queues.count - 1
    }
}
