import DequeModule
import HoldfastLeases
import NIOCore
import Synchronization

/// The connections of one account. They share a memory limit, and `SessionScheduler` treats them as one client when it
/// divides the time of an event loop. Thread-safe.
package final class ConnectionGroup: Sendable {
    let id: UInt64
    private let memoryLimit: Int
    private let memory = Atomic(0)

    package init(id: UInt64, memoryBytes: Int) {
        self.id = id
        self.memoryLimit = memoryBytes
    }

    /// Whether the account uses more than half of its memory limit. Its busy connections must then finish requests
    /// before they begin others, so that the account stays below the limit.
    var isShortOfMemory: Bool { self.memory.load(ordering: .relaxed) > self.memoryLimit / 2 }

    /// Adds `bytes`, which can be negative, to the account's memory usage. Returns false if the usage is then above the
    /// limit.
    func addMemory(_ bytes: Int) -> Bool { self.memory.add(bytes, ordering: .relaxed).newValue <= self.memoryLimit }
}

/// Shares the time of one event loop among the sessions that have received requests. Accounts take turns, and so do the
/// sessions of each account. Use it only on that event loop.
final class SessionScheduler {
    private static let turn = TimeAmount.microseconds(250)
    /// How long the scheduler handles requests without a break. It then lets the event loop read its sockets, so that
    /// new requests of other clients are noticed.
    private static let longestRun = TimeAmount.milliseconds(4)
    /// How long the scheduler may spend on closing sockets after each period of handling requests.
    private static let closingTurn = TimeAmount.microseconds(500)

    private let eventLoop: any EventLoop
    private var queue = FairQueue(costPerTurn: Int(turn.nanoseconds))
    private var sessions: [Int: (session: RPCSession, group: UInt64)] = [:]
    private var pendingCloses = Deque<() -> Void>()
    private var isRunning = false

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Queues the session for one time slice in which it can handle requests, unless it is already queued. All clients
    /// that have not logged in share the time of one account.
    func schedule(_ session: RPCSession, id: UInt64, group: ConnectionGroup?) {
        guard self.sessions.updateValue((session, group?.id ?? .max), forKey: Int(id)) == nil else { return }
        self.queue.insert(Int(id), account: group?.id ?? .max)
        self.runSoon()
    }

    /// Calls `close` later, after the scheduler has spent some time on waiting requests. Closing thousands of sockets
    /// in a row would delay those requests.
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
    /// loop reads its sockets only when it has no task to run. A single timer could expire while the loop still runs
    /// the tasks that earlier requests have queued, and `run` would then be called before any read.
    private func run(afterTimers count: Int) {
        guard count > 0 else { return self.run() }
        self.eventLoop.assumeIsolated().scheduleTask(in: .microseconds(10)) { self.run(afterTimers: count - 1) }
    }
}
