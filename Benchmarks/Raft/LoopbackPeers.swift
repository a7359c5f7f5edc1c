import ClusterIdentity
import Logging
import NIOCore
import NIOPosix
import PeerLink
import Utilities

/// Connects several controllers in this process through sockets. The sockets do not use TLS, so that the benchmark
/// measures only Raft.
///
/// With TLS, a controller's certificate shows which controller has connected. Here the port shows it instead: each
/// controller listens on a separate port for each of the others.
struct LoopbackPeers: Sendable {
    let links: [PeerLinks]
    private let listeners: [any Channel]
    private let eventLoops: [MultiThreadedEventLoopGroup]

    init(_ identities: [ControllerIdentity]) async throws {
        let ports = Locked<[[UInt64]: Int]>([:])
        let eventLoops = identities.map { _ in MultiThreadedEventLoopGroup(numberOfThreads: 1) }
        self.eventLoops = eventLoops
        self.links = zip(identities, eventLoops).map { identity, group in
            PeerLinks(
                identity,
                eventLoop: group.next(),
                logger: Logger(label: "links") { _ in SwiftLogNoOpLogHandler() }
            ) { server, eventLoop, configure in
                let port = ports.withLock { $0[[identity.id, server.id]] } ?? 1
                return ClientBootstrap(group: eventLoop).channelOption(.tcpOption(.tcp_nodelay), value: 1)
                    .channelInitializer(configure).connect(host: "127.0.0.1", port: port)
            }
        }
        var listeners: [any Channel] = []
        for links in self.links {
            for peer in links.peers {
                let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                    .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                    .childChannelInitializer { links.accept($0, from: peer) }
                    .bind(host: "127.0.0.1", port: 0).get()
                ports.withLock { $0[[peer, links.local]] = listener.localAddress?.port }
                listeners.append(listener)
            }
        }
        self.listeners = listeners
        for links in self.links { links.connect() }
    }

    func close() async {
        for links in self.links { await links.close() }
        for listener in self.listeners { try? await listener.close() }
        for group in self.eventLoops { try? await group.shutdownGracefully() }
    }
}
