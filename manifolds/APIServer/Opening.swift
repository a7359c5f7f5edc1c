import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOPosix

// Both sides of the opening of a cluster: its own checks, and the answers of the cluster that it replaces.

extension FacadeCall {
    /// Lets a closed cluster grant leases in place of the other clusters that it knows, or replaces its wait.
    func open(_ request: Opening) async throws(RPCFailure) -> OpenedCluster {
        guard request.waitMilliseconds <= LeaseLimits.longest else {
            throw .notValid("the wait can be at most 24 h, which is the longest duration of a lease")
        }
        _ = try await self.currentAccounts()
        guard let raft = self.services.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
        let (closed, oldClusters, canClose) = raft.read { ($0.closed, $0.restoration?.oldClusters ?? [], $0.canClose) }
        guard let closed else { return OpenedCluster(changed: false) }
        let identity = self.services.identity
        let predecessors = Set(oldClusters.joined()).filter { old in
            !old.hasEnded && !identity.controllers.contains { ($0.peerAddress ?? $0.address) == old.peerAddress }
        }
        var forced: [String] = []
        if closed.needsOpening || request.force == true {
            let states: [String: PredecessorState] = await identity.states(of: predecessors)
            if let reason = request.objection(states, members: oldClusters.map { $0.map(\.address) }) {
                throw .refused(reason)
            }
            if request.force == true, canClose {
                let running = predecessors.filter { [.hasLeader, .hasNoLeader].contains(states[$0.address]) }
                forced = Array(running.map(\.peerAddress).prefix(Restoration.limit))
            }
        }
        let action = "requested to open the cluster after \(request.waitMilliseconds) ms"
        switch await self.services.apply(
            .changeRestoration(.open(waitMilliseconds: request.waitMilliseconds, forced: forced))
        ) {
        case .applied(.notHeld, _): return OpenedCluster(changed: false)
        case .applied(.accountChanged, _):
            self.services.audit.record(.membersRequested, self.client, "\(action): accepted")
            let addresses = predecessors.map(\.address).sorted()
            return OpenedCluster(changed: true, waitMilliseconds: request.waitMilliseconds, predecessors: addresses)
        case .rejected(let rejection): throw .tryAgain(rejection)
        case .applied, .unknown:
            self.services.audit.record(.membersRequested, self.client, "\(action): outcome unknown")
            throw .tryAgain("the outcome is unknown", retryAfter: nil)
        }
    }
}

extension ControllerIdentity {
    /// Asks controllers for their states, and returns these by the address for clients.
    fileprivate func states(of members: Set<Restoration.Predecessor>) async -> [String: PredecessorState] {
        await withTaskGroup(of: (String, PredecessorState).self) { group in
            for member in members {
                for address in member.addresses {
                    group.addTask { (member.address, await self.callPredecessor(at: address).state) }
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = min($1.1, $0[$1.0] ?? .isSilent) }
        }
    }
}

extension Opening {
    /// Returns why the cluster must stay closed, with a remedy.
    ///
    /// - Parameters:
    ///   - states: the state of the old controller at each address that the restored cluster does not use.
    ///   - members: the addresses of the members of each old cluster, beginning with the backup's own.
    func objection(_ states: [String: PredecessorState], members: [[String]]) -> String? {
        func addresses(_ state: PredecessorState) -> String? {
            let all = states.filter { $0.value == state }.keys.sorted()
            return all.isEmpty ? nil : all.joined(separator: ", ")
        }
        guard self.force != true else { return nil }
        let remedy =
            "stop either it or this cluster. To override it instead, which shuts down an older cluster for good, add --force"
        if let serving = addresses(.hasLeader) {
            return "the other cluster still has a leader (asked \(serving)): \(remedy)"
        }
        for cluster in members {
            let running = cluster.filter { states[$0] == .hasNoLeader }
            guard running.count > cluster.count / 2 else { continue }
            return "a majority of the other cluster still runs (\(running.joined(separator: ", "))), and may elect a "
                + "leader: \(remedy)"
        }
        if let unknown = addresses(.isUnknown) {
            return "a controller of another CA or an older release runs at \(unknown), and this cluster cannot "
                + "shut it down: stop it for good. If it does not belong to the old cluster, add --force"
        }
        guard self.confirmed != true else { return nil }
        let advice = "Holders that can reach only the old controllers may keep their leases. To continue, add --yes"
        guard members.first?.isEmpty == false else {
            return
                "the backup names no controllers. If this cluster has the old one's secret, it will shut down for good the "
                + "old controllers that dial one of its addresses. Keep all others from starting. \(advice)"
        }
        return addresses(.isSilent).map {
            "no controller answers at \($0). If older controllers with this cluster's secret start there, it will shut "
                + "them down for good. Keep all others from starting. \(advice)"
        }
    }
}

extension APIServices {
    /// Answers a controller of another cluster; see `Succession`.
    func answerSuccessor(_ request: HTTPRequest) -> RouteDecision {
        let identity = self.identity
        guard let certificate = request.peerCertificate, identity.sharesAuthority(with: certificate) else {
            return .respond(HTTPResponse(.forbidden, "\(Succession.path) is for controllers"))
        }
        guard (try? identity.peerID(of: certificate)) == nil else { return .respond(HTTPResponse(reporting: .isOwn)) }
        guard let raft = self.raft.current else { return .respond(HTTPResponse(reporting: .hasNoLeader)) }
        let meetings = Meetings(identity: identity, raft: raft, leases: self.leases)
        let caller = request.headers.first(name: Succession.Introduction.header).flatMap(Succession.Introduction.init)
        return .respondLater { loop in
            let response = loop.makePromise(of: HTTPResponse.self)
            Task(executorPreference: Engine.threads) { response.succeed(await meetings.answer(caller)) }
            return response.futureResult
        }
    }
}

extension Meetings {
    fileprivate func answer(_ caller: Succession.Introduction?) async -> HTTPResponse {
        guard let own: Standing = await self.standing() else { return HTTPResponse(reporting: .hasNoLeader) }
        let (model, addresses): (String, [String]) = (self.identity.model, self.identity.ownAddresses)
        // The successor stops calling after this answer, so the end must be on the disk first.
        if let other: Standing = caller?.standing(model: model, at: addresses), self.meet(other, as: own) == .shutsDown,
            (try? await NIOThreadPool.singleton.runIfActive { self.identity.starts?.saveRefusal() }) == true
        {
            return HTTPResponse(reporting: .hasEnded)
        }
        return HTTPResponse(
            reporting: self.raft.status.leader == nil ? .hasNoLeader : .hasLeader,
            Succession.Introduction(model: model, cursorBase: own.cursorBase, addresses: addresses, standing: own)
        )
    }
}
