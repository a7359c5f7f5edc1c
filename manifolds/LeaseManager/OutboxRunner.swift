import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import NIOCore
import NIOPosix

/// Runs the `Outbox`, which queues and retries this controller's operations. Adds a lock and a timer to it, and sends
/// the operations to the leader. Thread-safe.
///
/// It has no task of its own. The thread that adds a call or delivers outcomes also performs the next step.
final class OutboxRunner: Sendable {
    private struct State: Sendable {
        var outbox = Outbox(seed: .random(in: .min ... .max))
        var statistics = LeaseStatistics()
        var isSendScheduled = false
    }

    private let operations: any OperationHub
    private let transport: Deferred<any LeaseTransport>
    private let raft: Deferred<any RaftService>
    private let clock: any UptimeClock
    /// The calls that are not in the outbox yet, for each event loop. An event loop adds its calls together, after it
    /// has handled its pending events.
    private let incoming = Locked<[ObjectIdentifier: [LeaseCall]]>([:])
    private let timer: SoonestTimer
    private let state = Locked(State())

    init(
        operations: any OperationHub,
        transport: Deferred<any LeaseTransport>,
        raft: Deferred<any RaftService>,
        timers: Timers
    ) {
        self.operations = operations
        self.transport = transport
        self.raft = raft
        self.clock = timers.clock
        self.timer = SoonestTimer(timers)
    }

    /// The route to the leader. `nil` if no leader is known or ready, or if a worker on the route is not running.
    var route: Route? {
        guard let status = self.raft.current?.status else { return nil }
        guard status.role != .leader else { return status.isServing ? .here : nil }
        guard let leader = status.leader, leader.id != status.id, self.transport.current != nil else { return nil }
        return .to(leader)
    }

    var statistics: LeaseStatistics {
        self.state.withLock { state in
            var statistics = state.statistics
            statistics.openCalls = state.outbox.callCount
            statistics.waitingExtensions = state.outbox.waitingCount(.extend)
            statistics.heldLocally = state.outbox.counts.heldLocally
            statistics.rejectedLocally = state.outbox.counts.rejectedLocally
            statistics.retries = state.outbox.counts.retries
            return statistics
        }
    }

    func count(_ body: (inout LeaseStatistics) -> Void) { self.state.withLock { body(&$0.statistics) } }

    /// Adds a call. A call without operations asks the leader for a read index.
    ///
    /// On an event loop, calls are collected until the loop has handled its pending events, and are then sent together.
    func add(_ call: LeaseCall) {
        guard let eventLoop = MultiThreadedEventLoopGroup.currentEventLoop else { return self.add([call]) }
        let id = ObjectIdentifier(eventLoop)
        let isFirst = self.incoming.withLock { calls in
            calls[id, default: []].append(call)
            return calls[id]?.count == 1
        }
        if isFirst { eventLoop.execute { self.add(self.incoming.withLock { $0.removeValue(forKey: id) ?? [] }) } }
    }

    private func add(_ calls: [LeaseCall]) {
        let assessed = self.raft.current.map { raft in
            let status = raft.status
            return raft.read { state in
                calls.map {
                    AssessedCall($0, by: state, appliedIndex: status.appliedIndex, isCaughtUp: status.isCaughtUp)
                }
            }
        }
        self.change { state, now in
            for call in calls where !call.operations.isEmpty { state.statistics.calls += 1 }
            for call in assessed ?? calls.map({ AssessedCall($0) }) { state.outbox.add(call, now: now) }
            state.isSendScheduled = true
        }
        self.send()
    }

    /// Ends all calls. With the reason `stopping`, also rejects later calls.
    func endAll(because reason: Rejection.Reason) { self.change { state, _ in state.outbox.endAll(because: reason) } }

    /// Sends the operations that are due. Also call this when Raft's status or the lease transport has changed.
    func send() {
        let receiver = ReplyReceiver { outcomes in self.change { $0.outbox.receive(outcomes, now: $1) } }
        var (submissions, route) = self.change { state, now in
            state.isSendScheduled = false
            // Read the route under the lock, so that an older route cannot replace a newer one.
            let globalTime = self.raft.current?.globalTime
            state.outbox.setRoute(globalTime == nil ? nil : self.route)
            return (
                state.outbox.takeSubmissions(replyingTo: receiver, globalTime: globalTime ?? .zero, now: now),
                state.outbox.route
            )
        }
        guard !submissions.isEmpty else { return }
        guard case .to(let leader) = route else {
            self.raft.current?.read { $0.updateSizes(in: &submissions) }
            return self.operations.submit(submissions)
        }
        guard let transport = self.transport.current else { return submissions.reply(.rejected(Rejection(.tryAgain))) }
        transport.submit(submissions, to: leader)
    }

    /// Runs `body` with the lock held. Then completes the finished calls, and schedules the next `send`.
    private func change<Value>(_ body: (inout State, _ now: Uptime) -> Value) -> Value {
        let now = self.clock.now
        let (value, finished, deadline) = self.state.withLock { state in
            let value = body(&state, now)
            let finished = state.outbox.takeFinished(now: now)
            for (call, outcomes) in finished {
                for (operation, outcome) in zip(call.operations, outcomes) {
                    state.statistics[operation.kind, .init(outcome, of: operation.kind)] += 1
                }
            }
            let deadline = state.isSendScheduled ? nil : state.outbox.deadline
            if let deadline, deadline <= now { state.isSendScheduled = true }
            return (value, finished, deadline)
        }
        for (call, outcomes) in finished { call.completion(call.operations, outcomes) }
        guard let deadline else { return value }
        if deadline > now {
            self.timer.arm(deadline) { self.send() }
        } else if let eventLoop = MultiThreadedEventLoopGroup.currentEventLoop {
            // Send later, after the event loop has handled the other requests that have arrived. The operations of all
            // these requests are then sent together.
            eventLoop.execute { self.send() }
        } else {
            self.send()
        }
        return value
    }
}

extension LeaseStatistics.Outcome {
    init(_ outcome: OperationOutcome, of kind: OperationKind) {
        switch outcome {
        case .applied(let result, _):
            switch result {
            case .held: self = .held
            case .notHeld, .heldBeforeRestore, .noSession, .expired, .invalid, .refused, .closed: self = .denied
            // The claim or extension was denied, because an operator has revoked the lease.
            case .revoked where kind.requestsLease, .revoking where kind.requestsLease: self = .denied
            case .granted, .revoked, .revoking, .pinned, .accountChanged, .resolved, nil: self = .applied
            }
        case .rejected(let rejection): self = rejection.reason == .overloaded ? .shed : .never
        case .unknown: self = .unknown
        }
    }
}
