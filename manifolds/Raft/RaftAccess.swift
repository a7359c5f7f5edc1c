import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import NIOCore
import Synchronization

/// The functions of Raft that other workers can use. Thread-safe.
final class RaftAccess: RaftService {
    private let mailbox: RaftMailbox
    private let statusFeed: StatusFeed
    private let eventBroadcaster: EventBroadcaster
    private let replica: LeaseReplica
    private let meter: RaftMeter
    let administration: (any RaftAdministration)?

    init(
        mailbox: RaftMailbox,
        replica: LeaseReplica,
        meter: RaftMeter,
        status: StatusFeed,
        events: EventBroadcaster,
        administration: (any RaftAdministration)? = nil
    ) {
        self.administration = administration
        self.replica = replica
        self.meter = meter
        self.mailbox = mailbox
        self.statusFeed = status
        self.eventBroadcaster = events
    }

    var status: RaftStatus { self.statusFeed.current }
    var statistics: RaftStatistics { self.meter.statistics(self.status, self.replica, now: .sinceBoot()) }
    var globalTime: GlobalTime { self.replica.currentTime }
    var isClockBehind: Bool { self.replica.isClockBehind.load(ordering: .acquiring) }
    func statusChanges() -> AsyncStream<RaftStatus> { self.statusFeed.changes() }
    func events(handleDirectly: @escaping @Sendable (LeaseEvents) -> Bool) -> AsyncStream<LeaseEvents> {
        self.eventBroadcaster.events(handleDirectly: handleDirectly)
    }
    func tickClock() { self.mailbox.post { $0.tickClock() } }
    func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value { try self.replica.read(body) }

    func ping() async {
        await withCheckedContinuation { done in
            if !self.mailbox.post({ $0.parts.disk.afterCurrentWrite { done.resume() } }) { done.resume() }
        }
    }

    func whenApplied(_ index: UInt64, deadline: Uptime, _ completion: @escaping @Sendable (Bool) -> Void) {
        guard self.status.appliedIndex < index else { return completion(true) }
        if !self.mailbox.post({ $0.whenApplied(index, deadline: deadline, completion) }) { completion(false) }
    }
}

/// Lets other threads use the `RaftShell`, by running closures on Raft's event loop. Thread-safe.
///
/// The Raft worker opens the mailbox when it starts, and closes it when it stops.
final class RaftMailbox: OperationConsumer {
    private let shell = Locked<NIOLoopBound<RaftShell>?>(nil)
    private let eventLoop: any EventLoop

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    func open(_ shell: NIOLoopBound<RaftShell>) { self.shell.withLock { $0 = shell } }

    func close() { self.shell.withLock { $0 = nil } }

    /// Runs `body` on Raft's event loop, without waiting for it. If the mailbox is closed, returns false and does not
    /// run `body`.
    @discardableResult
    func post(_ body: @escaping @Sendable (RaftShell) -> Void) -> Bool {
        self.shell.withLock { shell in
            guard let shell else { return false }
            self.eventLoop.execute { body(shell.value) }
            return true
        }
    }

    func operationsAvailable() { self.post { $0.operationsAvailable() } }
}

/// Callers that wait until this controller has applied a certain log entry. Use it only on Raft's event loop.
struct AppliedWaiters {
    private struct Waiter {
        var index: LogIndex
        var timer: Scheduled<Void>
        var completion: (Bool) -> Void
    }

    private var waiters: [UInt64: Waiter] = [:]
    private var lastID: UInt64 = 0

    var count: Int { self.waiters.count }

    /// Calls `completion` with true when the entry at `index` is applied. If the deadline passes or Raft stops before
    /// that, calls it with false.
    ///
    /// - Parameter startTimer: starts a timer for the deadline. The timer must call `expire` with the id that this
    ///   closure receives.
    mutating func add(
        _ index: LogIndex,
        startTimer: (UInt64) -> Scheduled<Void>,
        _ completion: @escaping (Bool) -> Void
    ) {
        self.lastID += 1
        self.waiters[self.lastID] = Waiter(index: index, timer: startTimer(self.lastID), completion: completion)
    }

    /// Notifies the callers that waited for the entry at `index` or an earlier one.
    mutating func applied(_ index: LogIndex) {
        // Checking all waiters is fast enough, because there is usually at most one.
        for (id, waiter) in self.waiters where waiter.index <= index { self.finish(id, isApplied: true) }
    }

    mutating func expire(_ id: UInt64) { self.finish(id, isApplied: false) }

    mutating func failAll() { for id in self.waiters.keys { self.finish(id, isApplied: false) } }

    private mutating func finish(_ id: UInt64, isApplied: Bool) {
        guard let waiter = self.waiters.removeValue(forKey: id) else { return }
        waiter.timer.cancel()
        waiter.completion(isApplied)
    }
}
