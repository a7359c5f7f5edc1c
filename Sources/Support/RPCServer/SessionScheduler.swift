import DequeModule
import HoldfastFairness
import NIOCore
import Synchronization

/// An account whose clients have logged in. Its connections share one turn on each event loop, and a limit for their
/// memory. Thread-safe.
package final class ConnectionGroup: Sendable {
    let id: UInt64
    private let memoryLimit: Int
    private let memory = Atomic(0)

    package init(id: UInt64, memoryBytes: Int) {
        self.id = id
        self.memoryLimit = memoryBytes
    }

    /// Whether busy connections must finish requests before they begin others, so that the group stays below its limit.
    var isShortOfMemory: Bool { self.memory.load(ordering: .relaxed) > self.memoryLimit / 2 }

    /// Changes the amount of used memory. Returns false if it is above the limit.
    func addMemory(_ bytes: Int) -> Bool { self.memory.add(bytes, ordering: .relaxed).newValue <= self.memoryLimit }
}

/// Shares the time of one event loop among the sessions that have received requests. Accounts take turns, and so do the
/// sessions of each account. Use it only on that event loop.
final class SessionScheduler {
    private static let turn = TimeAmount.microseconds(250)
    /// After this time, the event loop reads its sockets again, so that it notices the requests of other clients.
    private static let longestRun = TimeAmount.milliseconds(4)
    /// The time for closing sockets after each run.
    private static let closingTurn = TimeAmount.microseconds(500)

    private let eventLoop: any EventLoop
    private var queue = FairQueue(costPerTurn: Int(turn.nanoseconds))
    private var sessions: [Int: (session: RPCSession, group: UInt64)] = [:]
    private var pendingCloses = Deque<() -> Void>()
    private var isRunning = false

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Gives the session one turn, unless it already waits for one. Clients that have not logged in count as one
    /// account.
    func schedule(_ session: RPCSession, id: UInt64, group: ConnectionGroup?) {
        guard self.sessions.updateValue((session, group?.id ?? .max), forKey: Int(id)) == nil else { return }
        self.queue.insert(Int(id), account: group?.id ?? .max)
        self.runSoon()
    }

    /// Calls `close` after the waiting requests have had a turn. Closing thousands of sockets in a row would delay
    /// them.
    func scheduleClose(_ close: @escaping () -> Void) {
        self.pendingCloses.append(close)
        self.runSoon()
    }

    private func runSoon() {
        if !exchange(&self.isRunning, with: true) { self.eventLoop.assumeIsolated().execute { self.run() } }
    }

    private func run() {
        var now = NIODeadline.now()
        let end = now + Self.longestRun
        while now < end, let id = self.queue.popFirst(), let (session, group) = self.sessions.removeValue(forKey: id) {
            session.handleRequests(until: now + Self.turn)
            let start = exchange(&now, with: .now())
            self.queue.charge(Int((now - start).nanoseconds), to: group)
        }
        while let close = self.pendingCloses.popFirst() {
            close()
            if NIODeadline.now() - now > Self.closingTurn { break }
        }
        if self.sessions.isEmpty, self.pendingCloses.isEmpty {
            self.isRunning = false
        } else {
            self.run(afterTimers: 3)
        }
    }

    /// Calls `run` after `count` short timers in a row, so that the event loop can read its sockets first. An event
    /// loop reads only when no task is ready. One timer is not enough, because it can expire during the tasks that the
    /// requests have caused.
    private func run(afterTimers count: Int) {
        guard count > 0 else { return self.run() }
        self.eventLoop.assumeIsolated().scheduleTask(in: .microseconds(10)) { self.run(afterTimers: count - 1) }
    }
}
