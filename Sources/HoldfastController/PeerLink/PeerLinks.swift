package import HoldfastConsensus
import HoldfastRPC
import HoldfastUtilities
package import Logging
package import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

/// Connects this controller to all other controllers of the cluster. Thread-safe.
///
/// Each pair of controllers shares one connection, and several streams share each connection. Messages on one stream
/// arrive in the order they were sent. They can be lost, for example if the connection ends, if the queue is full, or
/// if no receiver is set for the stream.
package final class PeerLinks: Sendable {
    /// Connects to another controller. Calls `configure` with the new channel on `eventLoop`, before the first message
    /// of the other controller is read.
    package typealias Dial =
        @Sendable (
            _ controller: ClusterController,
            _ eventLoop: any EventLoop,
            _ configure: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
        ) -> EventLoopFuture<any Channel>

    /// Receives messages of one stream, in order, on the connection's event loop. `peer` is the id of the controller
    /// that has sent them. A receiver must not block. If it throws an error, the connection is closed.
    package typealias Receiver = @Sendable (_ messages: [[UInt8]], _ peer: UInt64) throws -> Void

    /// The path of the HTTP upgrade request that opens a connection.
    package static let path = "/peer"
    /// The protocol name in the HTTP upgrade request.
    package static let protocolName = "holdfast-peer"

    /// The event loop for Raft and the connections between controllers. With one thread for both, no message has to
    /// wake a second thread. The only other work on this event loop is a limited number of TLS handshakes for these
    /// connections. Do not add more work, because it could delay Raft's messages until the followers elect another
    /// leader.
    package static let sharedEventLoop: any EventLoop = sharedGroup.next()
    private static let sharedGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// This controller's id.
    package let local: UInt64
    /// The event loop of the connections that this controller opens, and of those that it accepts on the port for
    /// controllers. Raft runs on it too.
    package let eventLoop: any EventLoop
    /// The links by id. `nil` after `close`.
    private let openLinks: Locked<[UInt64: Link]?>
    private let members: MemberList
    private let makeLink: @Sendable (ClusterController) -> Link
    private let receivers = PeerReceivers()
    /// Publish/subscribe messaging with the other controllers.
    package let topics: Topics

    /// Creates links to all other controllers that `identity` lists. Call `connect` to open the connections.
    ///
    /// - Parameter dial: opens a connection to another controller. The default connects to that controller's API server
    ///   with mutual TLS.
    package init(
        _ identity: ControllerIdentity,
        eventLoop: any EventLoop,
        logger: Logger,
        dial: Dial? = nil
    ) {
        self.local = identity.id
        self.eventLoop = eventLoop
        let receivers = self.receivers
        let makeLink = { @Sendable (peer: ClusterController) in
            Link(
                to: peer,
                hello: PeerHello(
                    clusterID: identity.clusterID,
                    sender: identity.id,
                    receiver: peer.id,
                    starts: identity.starts?.own
                ),
                starts: identity.starts,
                eventLoop: eventLoop,
                dial: dial ?? { identity.dialPeer($0, $1, $2) },
                receivers: receivers,
                logger: logger
            )
        }
        let peers = identity.controllers.filter { $0.id != identity.id }
        let links = Locked<[UInt64: Link]?>(
            Dictionary(uniqueKeysWithValues: peers.map { ($0.id, makeLink($0)) })
        )
        let topics = Topics(local: identity.id) { message, target in
            (links.withLock { $0 } ?? [:]).reduce(false) { isSent, peer in
                guard target == nil || target == peer.key else { return isSent }
                return peer.value.send(OutgoingMessage(message), on: .topics) || isSent
            }
        }
        receivers.set({ [weak topics] in try topics?.receive($0, from: $1) }, for: .topics)
        self.openLinks = links
        self.members = identity.members
        self.makeLink = makeLink
        self.topics = topics
    }

    var links: [UInt64: Link] { self.openLinks.withLock { $0 } ?? [:] }

    /// Connects to the controllers that were added to the identity's members, and disconnects those that were removed.
    package func membersChanged() {
        let members = self.members.current
        let (old, new) = self.openLinks.withLock { links in
            let old = links ?? [:]
            links = links?.filter { !members.excludes($0.key) }
            for peer in members.controllers where peer.id != self.local && old[peer.id]?.controller != peer {
                links?[peer.id] = self.makeLink(peer)
            }
            return (old, links ?? [:])
        }
        for (id, link) in old where new[id] !== link { link.close(isRemoved: new[id] == nil) }
        for (id, link) in new where old[id] !== link { link.connect() }
    }

    /// Connects to all other controllers that are not connected yet.
    package func connect() { for link in self.links.values { link.connect() } }

    /// Uses a connection that the controller `peer` has opened. The caller must have checked that controller's
    /// certificate. Call this on the channel's event loop.
    package func accept(_ channel: any Channel, from peer: UInt64) -> EventLoopFuture<Void> {
        let link = self.openLinks.withLock { links in
            // Accept a controller that is not in the list of members yet. The local controller may have missed the log
            // entry that added the peer, and the peer may even be the leader by now. The peer's address can stay empty,
            // because the peer reconnects by itself if necessary.
            if links?[peer] == nil, peer > self.local, !self.members.current.excludes(peer) {
                links?[peer] = self.makeLink(ClusterController(id: peer, address: ""))
            }
            return links?[peer]
        }
        guard let link else { return channel.close() }
        return link.addHandlers(to: channel, isInitiator: false)
    }

    /// Passes the messages of `stream` to `receiver` from now on. If `receiver` is `nil`, the messages are dropped.
    package func receive(_ stream: PeerStream, _ receiver: Receiver?) { self.receivers.set(receiver, for: stream) }

    /// Sets the handler for a controller whose process has probably ended. This is assumed if its connection closes,
    /// and an immediate attempt to reconnect is refused. `handler` receives the controller's id, and must not block.
    package func onStoppedPeer(_ handler: @escaping @Sendable (UInt64) -> Void) {
        self.receivers.stoppedPeer.replace(with: handler)
    }

    /// Sends a message to another controller, without blocking.
    ///
    /// - Returns: true if the message was queued. It can still be lost. False if it was dropped, for example because
    ///   the queue is full.
    @discardableResult
    package func send(_ message: OutgoingMessage, on stream: PeerStream, to peer: UInt64) -> Bool {
        guard let link = self.links[peer] else {
            message.completion?(false)
            return false
        }
        return link.send(message, on: stream)
    }

    /// The ids of the other controllers.
    package var peers: some Collection<UInt64> { self.links.keys }

    package func isConnected(to peer: UInt64) -> Bool { self.links[peer]?.channel != nil }

    /// The newest formats that a controller can read, or `nil` if it is not connected.
    package func formats(of peer: UInt64) -> FormatSet? { self.links[peer]?.peerFormats }

    /// Why there is no connection to a controller, or `nil` if there is one. Empty if the reason is unknown.
    package func failure(of peer: UInt64) -> String? { self.links[peer].map(\.failure) ?? "" }

    /// How often this controller has reconnected to other controllers, in total.
    package var reconnects: UInt64 { self.links.values.reduce(0) { $0 + $1.reconnects } }

    /// The event loop that writes messages for `peer`. Sending a message on this event loop avoids a thread switch.
    package func eventLoop(for peer: UInt64) -> any EventLoop { self.links[peer]?.channel?.eventLoop ?? self.eventLoop }

    /// Closes the current connections. The controllers then connect again, and check each other's certificates.
    package func reconnect() { for link in self.links.values { link.channel?.close(promise: nil) } }

    /// Closes all connections and prevents new ones. Returns when all are closed.
    package func close() async {
        let links = self.openLinks.withLock { $0.take() } ?? [:]
        for closed in links.values.map({ $0.close() }) { try? await closed.get() }
        // Remove the receivers, because they can refer to this object, which would be a reference cycle.
        for stream in PeerStream.allCases { self.receivers.set(nil, for: stream) }
    }
}

/// The receivers of all streams. Thread-safe.
final class PeerReceivers: Sendable {
    let stoppedPeer = LockedClosure<@Sendable (UInt64) -> Void>()
    private let receivers = Locked(
        [PeerLinks.Receiver?](repeating: nil, count: PeerStream.allCases.count)
    )

    /// The receiver of the stream with this number.
    subscript(stream: Int) -> PeerLinks.Receiver? { self.receivers.withLock { $0[stream] } }

    func set(_ receiver: PeerLinks.Receiver?, for stream: PeerStream) {
        self.receivers.withLock { $0[Int(stream.rawValue)] = receiver }
    }
}

extension ControllerIdentity {
    /// Connects to another controller's API server with mutual TLS, and checks that the server's certificate contains
    /// the id of that controller.
    func dialPeer(
        _ controller: ClusterController,
        _ eventLoop: any EventLoop,
        timeout: Duration = .seconds(4),
        _ configure: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        let address: HostAndPort
        do {
            address = try HostAndPort(controller.peerAddress ?? controller.address)
        } catch {
            return eventLoop.makeFailedFuture(error)
        }
        return UpgradeClient.connect(
            host: address.host,
            port: address.port,
            path: PeerLinks.path,
            protocolName: PeerLinks.protocolName,
            tls: self.peerTLS,
            group: eventLoop,
            timeout: timeout
        ) { channel in
            channel.eventLoop.makeCompletedFuture {
                let tls = try channel.pipeline.syncOperations.handler(type: NIOSSLClientHandler.self)
                guard let certificate = tls.peerCertificate, try self.peerID(of: certificate) == controller.id else {
                    throw WrongPeer(controller: controller)
                }
            }
            .flatMap { configure(channel) }
        }
    }
}

/// The error if the certificate of a controller does not contain the expected id.
private struct WrongPeer: Error, CustomStringConvertible {
    var controller: ClusterController

    var description: String {
        "the controller at \(self.controller.peerAddress ?? self.controller.address) is not controller \(self.controller.id): check the "
            + "addresses of the cluster"
    }
}
