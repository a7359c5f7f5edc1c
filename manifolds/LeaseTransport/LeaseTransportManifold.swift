package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

extension Manifold {
    /// Forwards operations from this controller to the leader. The setting `lease-transport` in the configuration
    /// determines how; see `LeaseTransportKind`.
    ///
    /// If the setting changes, this worker restarts, but the lease manager and Raft do not.
    package static func leaseTransport() -> Manifold {
        Manifold(.leaseTransport, needs: .leaseTransportKind, .peerLinks) { kind, links in
            LeaseTransportWorker(
                kind: kind,
                route: LeaseRoute(kind, sending: .requests, over: links),
                reconnects: { links.reconnects },
                clock: .engine
            )
        } provides: {
            $0
        }
    }
}

/// Sends operations to the leader and delivers their outcomes.
///
/// `submit` only queues the operations. The event loop of the connection to the leader then sends all queued operations
/// together. An idle event loop does this immediately. A busy one does it later, so more operations are sent together.
final class LeaseTransportWorker: ReportingWorker, LeaseTransport {
    private let kind: LeaseTransportKind
    private let route: LeaseRoute
    /// Returns how often this controller has reconnected to other controllers, in total.
    private let reconnects: @Sendable () -> UInt64
    private let timers: Timers
    private let nextCheck: SoonestTimer
    private let pending: Locked<PendingRequests>

    init(
        kind: LeaseTransportKind,
        route: LeaseRoute,
        reconnects: @escaping @Sendable () -> UInt64 = { 0 },
        clock: any UptimeClock,
        pending: PendingRequests = PendingRequests()
    ) {
        self.kind = kind
        self.route = route
        self.reconnects = reconnects
        self.timers = Timers(clock: clock)
        self.nextCheck = SoonestTimer(self.timers)
        self.pending = .init(pending)
    }

    private var now: Uptime { self.timers.clock.now }

    // MARK: For the lease manager

    var statistics: LeaseTransportStatistics {
        var statistics = self.pending.withLock { $0.statistics }
        statistics.reconnects = self.reconnects()
        return statistics
    }

    func submit(_ submissions: [Submission], to leader: Leader) {
        let isFirst = self.update { pending, now in pending.submit(submissions, to: leader, now: now) }
        if isFirst { self.route.execute(leader.id) { self.sendQueued() } }
    }

    // MARK: The worker

    func run(_ context: WorkerContext) async throws {
        let stopReceiving = self.route.receive { messages, peer in
            let responses = try messages.map { try LeaseResponse(decoding: $0) }
            self.update { pending, now in
                for response in responses { pending.receive(response, from: peer, now: now) }
            }
        }
        try await context.untilStopped { await self.timers.run() }
        stopReceiving()
        self.update { pending, now in pending.stop(now: now) }
        self.timers.close()
    }

    func report() async -> [String: String] {
        let statistics = self.statistics
        return [
            "transport": self.kind.rawValue, "queued": "\(statistics.queued)", "in-flight": "\(statistics.inFlight)",
            "requests": "\(statistics.requests)", "operations": "\(statistics.sentOperations)",
        ]
    }

    // MARK: Sending

    /// Runs `body` with the lock held. After releasing the lock, delivers the outcomes that `body` has produced.
    @discardableResult
    private func update<Value>(_ body: (inout PendingRequests, Uptime) -> Value) -> Value {
        let now = self.now
        let (value, replies) = self.pending.withLock { pending in
            (body(&pending, now), pending.takeReplies())
        }
        replies.flush()
        return value
    }

    private func sendQueued() {
        let (requests, leader) = self.update { pending, now in pending.nextRequests(now: now) }
        for request in requests
        where !self.route.send(request.encoded, leader) {
            self.update { pending, now in pending.sendingFailed(request.id, now: now) }
        }
        self.scheduleCheck()
    }

    private func scheduleCheck() {
        guard self.pending.withLock({ $0.hasRequestsInFlight }) else { return }
        self.nextCheck.arm(self.now + PendingRequests.checkInterval) { [weak self] in self?.check() }
    }

    private func check() {
        let questions = self.update { pending, now in pending.check(now: now) }
        for (question, leader) in questions { _ = self.route.send(question.encoded, leader) }
        self.scheduleCheck()
    }
}
