import FoundationEssentials
package import HoldfastController
import HoldfastUtilities
package import Logging
import NIOCore
import NIOHTTP1
import NIOPosix

/// An API server that only accepts connections from other controllers. It listens on a real port with TLS.
package final class TestAPIServer: APIServer {
    package let address: String
    private let acceptor: LockedClosure<PeerAcceptor>
    private let server: HTTPServer

    package init(_ identity: ControllerIdentity, port: Int = 0) async throws {
        let acceptor = LockedClosure<PeerAcceptor>()
        self.acceptor = acceptor
        self.server = try await HTTPServer.bind(
            host: "127.0.0.1",
            port: port,
            group: MultiThreadedEventLoopGroup.singleton,
            tls: { identity.serverTLS },
            logger: .silent
        ) { request in
            guard request.path == PeerLinks.path, let certificate = request.peerCertificate,
                let peer = try? identity.peerID(of: certificate), let accept = acceptor.current
            else { return .respond(HTTPResponse(.serviceUnavailable, "not now")) }
            return .detach(protocolName: PeerLinks.protocolName) { channel, _ in accept(channel, peer) }
        }
        self.address = "127.0.0.1:\(self.server.localAddress.port ?? 0)"
    }

    package var statistics: APIStatistics { APIStatistics() }
    package var isAccepting: Bool { self.acceptor.current != nil }

    package func acceptPeers(_ acceptor: PeerAcceptor?) { self.acceptor.replace(with: acceptor) }

    package func close() async { await self.server.close(grace: .zero) }
}

/// The identities and API servers of the controllers of one cluster, which all run in this process. The controllers
/// have the ids 1, 2 and so on.
package struct TestControllers: Sendable {
    package let identities: [ControllerIdentity]
    package let servers: [TestAPIServer]

    package init(count: Int) async throws {
        let bootstrap = try ClusterBootstrap(
            controllers: (1...UInt64(count)).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
        )
        var servers: [TestAPIServer] = []
        for identity in try bootstrap.identities() { servers.append(try await TestAPIServer(identity)) }
        self.servers = servers
        // The identities above contain invented addresses, because the ports were not known yet. Create the identities
        // again, with the real addresses and the same certificates.
        self.identities = try bootstrap.controllers.map { cluster, certificate in
            var cluster = cluster
            cluster.controllers = servers.enumerated().map {
                ClusterController(id: UInt64($0 + 1), address: $1.address)
            }
            return try ControllerIdentity(
                cluster: cluster,
                authority: bootstrap.authority.certificate,
                controller: certificate,
                now: Date()
            )
        }
    }

    /// Connects the controller at this index of `identities` to the others.
    package func links(_ position: Int, starts: StartHistory? = nil) -> PeerLinks {
        var identity = self.identities[position]
        identity.starts = starts
        let links = PeerLinks(identity, eventLoop: MultiThreadedEventLoopGroup.singleton.next(), logger: .silent)
        self.servers[position].acceptPeers { links.accept($0, from: $1) }
        links.connect()
        return links
    }

    package func close() async { for server in self.servers { await server.close() } }
}

extension Logger {
    /// A logger that drops all messages.
    package static var silent: Logger { Logger(label: "test") { _ in SwiftLogNoOpLogHandler() } }
}
