import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOPosix

// Both sides of the opening of a restored cluster: its own checks, and the answers of the cluster that it replaces.

extension FacadeCall {
    /// Makes a restored cluster the successor of its backup's cluster, or replaces its wait.
    func open(_ request: Opening) async throws(RPCFailure) -> OpenedCluster {
        guard request.waitMilliseconds <= LeaseLimits.longest else {
            throw .notValid("the wait can be at most 24 h, which is the longest duration of a lease")
        }
        _ = try await self.currentAccounts()
        guard let raft = self.services.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
        let (closed, oldClusters) = raft.read { ($0.closed, $0.restoration?.oldClusters ?? []) }
        guard let closed else { return OpenedCluster(changed: false) }
        let identity = self.services.identity
        let predecessors = Set(oldClusters.joined()).filter { old in
            !old.hasEnded && !identity.controllers.contains { ($0.peerAddress ?? $0.address) == old.peerAddress }
        }
        if closed == .untilOpened {
            let states = await withTaskGroup(of: (String, PredecessorState).self) { group in
                for old in predecessors {
                    group.addTask { (old.address, await identity.callPredecessor(at: old.peerAddress, ends: false)) }
                }
                return await group.reduce(into: [String: PredecessorState]()) { $0[$1.0] = $1.1 }
            }
            if let reason = request.objection(states, members: oldClusters.map { $0.map(\.address) }) {
                throw .refused(reason)
            }
        }
        let action = "requested to open the cluster after \(request.waitMilliseconds) ms"
        switch await self.services.apply(.changeRestoration(.open(waitMilliseconds: request.waitMilliseconds))) {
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
        let remedy = "keep using it, and stop the restored one. To end the old cluster for good instead, add --force"
        if let serving = addresses(.hasLeader) {
            return "the old cluster still has a leader (asked \(serving)): \(remedy)"
        }
        for cluster in members {
            let running = cluster.filter { states[$0] == .hasNoLeader }
            guard running.count > cluster.count / 2 else { continue }
            return "a majority of the old cluster still runs (\(running.joined(separator: ", "))), and may elect a "
                + "leader: \(remedy)"
        }
        if let unknown = addresses(.isUnknown) {
            return "a controller of another authority or an older release runs at \(unknown), and this cluster cannot "
                + "end it: stop it for good. If it does not belong to the old cluster, add --force"
        }
        guard self.confirmed != true else { return nil }
        let advice = "Holders that can reach only the old controllers may keep their leases. To continue, add --yes"
        guard members.first?.isEmpty == false else {
            return
                "the backup names no controllers. If this cluster has the old one's secret, it will end for good the "
                + "old controllers that dial one of its addresses. Keep all others from starting. \(advice)"
        }
        return addresses(.isSilent).map {
            "no controller answers at \($0). If this cluster has the old one's secret, it will end for good the old "
                + "controllers that return there. Otherwise, keep them from starting. \(advice)"
        }
    }
}

extension APIServices {
    /// Answers a restored cluster that asks for this controller's state, or ends it; see `PredecessorState`.
    func answerSuccessor(_ request: HTTPRequest) -> RouteDecision {
        let identity = self.identity
        guard let certificate = request.peerCertificate, identity.sharesAuthority(with: certificate) else {
            return .respond(HTTPResponse(.forbidden, "\(Succession.path) is for controllers"))
        }
        guard (try? identity.peerID(of: certificate)) == nil else { return .respond(HTTPResponse(reporting: .isOwn)) }
        let caller = request.headers.first(name: Succession.Introduction.header).flatMap(Succession.Introduction.init)
        let isReplaced = identity.updateSuccession { succession in
            guard let caller else { return }
            for address in identity.ownAddresses { succession.found(caller, at: address) }
        }
        guard isReplaced else {
            return .respond(
                HTTPResponse(reporting: self.raft.current?.status.leader == nil ? .hasNoLeader : .hasLeader)
            )
        }
        // The successor stops calling after this answer, so the end must be on the disk first.
        return .respondLater { loop in
            NIOThreadPool.singleton.runIfActive(eventLoop: loop) { identity.starts?.saveRefusal() }
                .recover { _ in false }
                .map { HTTPResponse(reporting: $0 == true ? .hasEnded : .hasNoLeader) }
        }
    }
}
