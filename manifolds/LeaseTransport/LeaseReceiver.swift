package import DependencyEngine
package import HoldfastResources
import Leases
import PeerLink
import Utilities

extension Manifold {
    /// Receives operations from other controllers. Rejects them if this controller is not the leader.
    ///
    /// It accepts both kinds of transport at the same time, because each controller can be configured differently; see
    /// `LeaseTransportKind`.
    package static func leaseReceiver(clock: any UptimeClock = .system) -> Manifold {
        Manifold("lease-receiver", needs: .raft, .operations, .peerLinks) { raft, operations, links in
            LeaseReceiver(
                routes: LeaseTransportKind.allCases.map { LeaseRoute($0, sending: .responses, over: links) },
                raft: raft,
                operations: operations,
                clock: clock
            )
        }
    }
}

/// Adds the operations of other controllers to this controller's operation queue (`OperationHub`), and sends back each
/// outcome as soon as it is known.
final class LeaseReceiver: Worker {
    /// This many operations of other controllers can wait for their outcome at the same time. If a request would exceed
    /// this limit, its operations are rejected, except for critical ones. The queue has its own limit for those.
    static let pendingLimit = 65_536
    /// The longest time that an operation can wait in the queue. If a request allows a longer time, this limit applies.
    static let longestWait = Duration.seconds(60)

    private struct RequestID: Hashable {
        var peer: UInt64
        var request: UInt64
    }

    private let routes: [LeaseRoute]
    private let raft: any RaftService
    private let operations: any OperationHub
    private let clock: any UptimeClock
    private let pendingLimit: Int
    /// The number of operations without an outcome, for each request and for all requests together.
    private let pending = Locked<(requests: [RequestID: Int], operations: Int)>(([:], 0))

    init(
        routes: [LeaseRoute],
        raft: any RaftService,
        operations: any OperationHub,
        clock: any UptimeClock,
        pendingLimit: Int = LeaseReceiver.pendingLimit
    ) {
        self.routes = routes
        self.raft = raft
        self.operations = operations
        self.clock = clock
        self.pendingLimit = pendingLimit
    }

    func run(_ context: WorkerContext) async throws {
        let stopReceiving = self.routes.map { route in
            route.receive { messages, peer in
                for message in messages { self.receive(try LeaseRequest(decoding: message), from: peer, route) }
            }
        }
        await context.stop.wait()
        for stop in stopReceiving { stop() }
    }

    private func receive(_ request: LeaseRequest, from peer: UInt64, _ route: LeaseRoute) {
        let id = RequestID(peer: peer, request: request.id)
        guard !request.items.isEmpty else {
            // A request without items asks whether this controller is still working on the earlier request with the
            // same id. If it is, do not respond now, because the outcomes are sent later. If it is not, respond without
            // outcomes.
            if self.pending.withLock({ $0.requests[id] == nil }) { self.respond([], to: id, route) }
            return
        }
        let status = self.raft.status
        guard status.role == .leader else {
            return self.reject(request, Rejection(.notLeader, leader: status.leader), to: id, route)
        }
        let count = request.count
        let isOverLimit = self.pending.withLock { pending in
            pending.requests[id] = count
            pending.operations += count
            return pending.operations > self.pendingLimit
        }
        let receiver = OutcomeReceiver { outcomes in
            // Send the response before removing the request from `pending`. In the reverse order, the other controller
            // could ask about the request between the two steps. It would then receive a response without outcomes
            // first, and treat the outcomes as unknown.
            self.respond(outcomes, to: id, route)
            self.pending.withLock { pending in
                pending.operations -= outcomes.count
                let missing = (pending.requests[id] ?? 0) - outcomes.count
                pending.requests[id] = missing > 0 ? missing : nil
            }
        }
        let now = self.clock.now
        var submissions: [Submission] = []
        var index = 0
        for item in request.items {
            submissions += Submission.submissions(
                for: item.operations,
                deadline: now + min(.milliseconds(Int64(item.remainingMilliseconds)), Self.longestWait),
                address: ReplyAddress(receiver, index: index)
            )
            index += item.count
        }
        if isOverLimit {
            let rejection = Rejection(.overloaded, retryAfterMilliseconds: PendingRequests.retryAfterMilliseconds)
            submissions.filter { $0.operationClass != .critical }.reply(.rejected(rejection))
            submissions.removeAll { $0.operationClass != .critical }
        }
        self.operations.submit(submissions, expiriesFrom: self.raft, now: now)
    }

    private func reject(_ request: LeaseRequest, _ rejection: Rejection, to id: RequestID, _ route: LeaseRoute) {
        let outcomes = (0..<request.count).map { IndexedOutcome(index: $0, outcome: .rejected(rejection)) }
        self.respond(outcomes, to: id, route)
    }

    /// Encodes and sends a response, on the event loop of the connection to the other controller.
    ///
    /// This method is usually called on Raft's event loop. If the connection uses a different event loop, encoding does
    /// not delay Raft.
    private func respond(_ outcomes: [IndexedOutcome], to id: RequestID, _ route: LeaseRoute) {
        route.execute(id.peer) {
            let response = LeaseResponse(id: id.request, outcomes: outcomes, load: self.operations.load)
            _ = route.send(response.encoded, id.peer)
        }
    }
}

/// Passes the outcomes of one request to a closure.
private final class OutcomeReceiver: ReplyReceiver {
    private let received: @Sendable ([IndexedOutcome]) -> Void

    init(_ received: @escaping @Sendable ([IndexedOutcome]) -> Void) { self.received = received }

    /// Whether the client has disconnected. Always false, because the other controller does not report this. So the
    /// operations of a disconnected client stay in the queue until they are proposed or their deadline passes.
    var isCancelled: Bool { false }

    func receive(_ outcomes: [IndexedOutcome]) { self.received(outcomes) }
}
