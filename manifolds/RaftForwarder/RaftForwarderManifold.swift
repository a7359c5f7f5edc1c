package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

extension Manifold {
    /// Receives operations from other controllers. Rejects them if this controller is not the leader.
    ///
    /// It accepts both kinds of transport at the same time, because each controller can be configured differently; see
    /// `LeaseTransportKind`.
    package static func raftForwarder() -> Manifold {
        Manifold("raft-forwarder", needs: .raft, .operations, .peerLinks) { raft, operations, links in
            RaftForwarder(
                routes: LeaseTransportKind.allCases.map { LeaseRoute($0, sending: .responses, over: links) },
                raft: raft,
                operations: operations,
                clock: .engine
            )
        }
    }
}

/// Adds the operations of other controllers to this controller's operation queue (`OperationHub`), and sends back each
/// outcome as soon as it is known.
final class RaftForwarder: Worker {
    private struct RequestID: Hashable {
        var peer: UInt64
        var request: UInt64
    }

    private let routes: [LeaseRoute]
    private let raft: any RaftService
    private let operations: any OperationHub
    private let clock: any UptimeClock
    /// The number of operations without an outcome, for each request.
    private let pending = Locked<[RequestID: Int]>([:])

    init(
        routes: [LeaseRoute],
        raft: any RaftService,
        operations: any OperationHub,
        clock: any UptimeClock
    ) {
        self.routes = routes
        self.raft = raft
        self.operations = operations
        self.clock = clock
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
            // A request without operations is a query: the sender asks whether this controller is still working on the
            // earlier request with the same id. If that request is still pending, send nothing now, because its
            // outcomes follow later. If it is not pending, send an empty response.
            if self.pending.withLock({ $0[id] == nil }) { self.respond([], to: id, route) }
            return
        }
        let status = self.raft.status
        guard status.role == .leader else {
            return self.reject(request, Rejection(.notLeader, leader: status.leader), to: id, route)
        }
        self.pending.withLock { $0[id] = request.items.count }
        let receiver = ReplyReceiver { outcomes in
            // Send the response before removing the request from `pending`. In the reverse order, the other controller
            // could ask about the request between the two steps. It would then receive a response without outcomes
            // first, and treat the outcomes as unknown.
            self.respond(outcomes, to: id, route)
            self.pending.withLock { pending in
                let missing = (pending[id] ?? 0) - outcomes.count
                pending[id] = missing > 0 ? missing : nil
            }
        }
        self.operations.submit(
            self.raft.read { request.submissions(replyingTo: receiver, state: $0, now: self.clock.now) }
        )
    }

    private func reject(_ request: LeaseRequest, _ rejection: Rejection, to id: RequestID, _ route: LeaseRoute) {
        let outcomes = request.items.indices.map { IndexedOutcome(index: $0, outcome: .rejected(rejection)) }
        self.respond(outcomes, to: id, route)
    }

    /// Encodes and sends a response, on the event loop of the connection to the other controller.
    ///
    /// This method is usually called on Raft's event loop. If the connection uses a different event loop, encoding does
    /// not delay Raft.
    private func respond(_ outcomes: [IndexedOutcome], to id: RequestID, _ route: LeaseRoute) {
        route.execute(id.peer) {
            let response = LeaseResponse(id: id.request, outcomes: outcomes)
            _ = route.send(response.encoded, id.peer)
        }
    }
}
