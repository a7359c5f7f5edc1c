package import DependencyEngine
import HoldfastController
import Logging

extension Manifold {
    /// Provides the connections to the other controllers.
    package static func peerLinks() -> Manifold {
        Manifold(.peerLinks, needs: .identity, .apiServer.deferred) { identity, apiServer in
            PeerLinksWorker(
                links: PeerLinks(identity, eventLoop: PeerLinks.sharedEventLoop, logger: .current),
                certificates: identity.certificates,
                apiServer: apiServer
            )
        } provides: {
            $0.links
        }
    }
}

/// Connects to the other controllers, and accepts their connections through the API server.
struct PeerLinksWorker: ReportingWorker {
    let links: PeerLinks
    let certificates: CertificateStore
    /// The API server accepts connections from other controllers. This input is deferred, so a restart of the API
    /// server restarts neither this worker nor Raft. Connections that the server has accepted stay open.
    let apiServer: Deferred<any APIServer>

    func run(_ context: WorkerContext) async throws {
        self.links.connect()
        try await context.untilStopped {
            async let _ = self.followAuthorities(context)
            for await apiServer in self.apiServer.changes() {
                apiServer?.acceptPeers { self.links.accept($0, from: $1) }
            }
        }
        self.apiServer.current?.acceptPeers(nil)
        await self.links.close()
    }

    /// Reconnects to all other controllers whenever a certificate authority is no longer trusted. Existing connections
    /// may use certificates of that authority, which may have been stolen.
    private func followAuthorities(_ context: WorkerContext) async throws {
        var last = self.certificates.current
        while true {
            try await context.clock.sleepUntilPoll()
            let current = self.certificates.current
            if current.hasRemovedAuthority(since: exchange(&last, with: current)) { self.links.reconnect() }
        }
    }

    func report() async -> [String: String] {
        let connected = self.links.peers.filter { self.links.isConnected(to: $0) }
        return ["connected": connected.sorted().map { "\($0)" }.joined(separator: ", ")]
    }
}
