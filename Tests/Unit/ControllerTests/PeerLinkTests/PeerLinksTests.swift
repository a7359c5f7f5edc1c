import FoundationEssentials
import HoldfastPeerTesting
import HoldfastTestSupport
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import HoldfastController

/// Collects the messages that a controller receives on one stream.
private struct Inbox: Sendable {
    private let messages: AsyncStream<[UInt8]>

    init(_ links: PeerLinks, _ stream: PeerStream) {
        let (messages, received) = AsyncStream.makeStream(of: [UInt8].self)
        self.messages = messages
        links.receive(stream) { all, _ in for message in all { received.yield(message) } }
    }

    func next(_ count: Int = 1) async -> [[UInt8]] {
        var messages: [[UInt8]] = []
        for await message in self.messages {
            messages.append(message)
            if messages.count == count { break }
        }
        return messages
    }
}

/// Tests connections between controllers in this process. They use real sockets with TLS.
@Suite(.timeLimit(.minutes(10))) struct PeerLinksTests {
    private static var eventLoop: any EventLoop { MultiThreadedEventLoopGroup.singleton.next() }

    /// Returns when both controllers can send to each other.
    private static func connected(_ first: PeerLinks, _ second: PeerLinks) async {
        while !first.isConnected(to: second.local) || !second.isConnected(to: first.local) { await Task.yield() }
    }

    @Test("closed links release their receivers, so that a restart of their worker leaks nothing")
    func releasedReceivers() async throws {
        final class Receiver: Sendable {}
        let controllers = try await TestControllers(count: 3)
        let links = controllers.links(0)
        weak var remaining: Receiver?
        do {
            let receiver = Receiver()
            remaining = receiver
            links.receive(.raft) { _, _ in withExtendedLifetime(receiver) {} }
        }
        #expect(remaining != nil)
        await links.close()
        #expect(remaining == nil)
        await controllers.close()
    }

    @Test("messages of any size arrive in order, in both directions and on every stream")
    func delivery() async throws {
        let controllers = try await TestControllers(count: 3)
        let (first, second) = (controllers.links(0), controllers.links(1))
        await Self.connected(first, second)
        for (sender, receiver) in [(first, second), (second, first)] {
            for stream in PeerStream.allCases where stream != .control && stream != .topics {
                let inbox = Inbox(receiver, stream)
                let messages = [0, 1, 20_000, 300_000, 3].map { [UInt8](repeating: UInt8($0 % 251), count: $0) }
                for message in messages {
                    // Only one snapshot can be queued, so wait for each one before sending the next.
                    if stream == .snapshots {
                        sender.send(OutgoingMessage(message), on: stream, to: receiver.local)
                        #expect(await inbox.next() == [message])
                    } else {
                        #expect(sender.send(OutgoingMessage(message), on: stream, to: receiver.local))
                    }
                }
                if stream != .snapshots { #expect(await inbox.next(messages.count) == messages) }
            }
        }
        await first.close()
        await second.close()
        await controllers.close()
    }

    @Test("neither end of a connection keeps the small read limits of clients")
    func readLimits() async throws {
        let controllers = try await TestControllers(count: 3)
        let (first, second) = (controllers.links(0), controllers.links(1))
        await Self.connected(first, second)
        for link in [first.links[second.local], second.links[first.local]] {
            let channel = try #require(link?.channel)
            let buffers = try await channel.getOption(.recvAllocator).get()
            #expect(buffers.nextBufferSize() == LinkHandler.readLimit.bytes)
            #expect(try await channel.getOption(.maxMessagesPerRead).get() == LinkHandler.readLimit.count)
        }
        await first.close()
        await second.close()
        await controllers.close()
    }

    @Test("after a restart of either controller they connect again, and the newest message with a key arrives")
    func reconnection() async throws {
        let controllers = try await TestControllers(count: 3)
        // Only the second controller opens connections. If both did, one connection could replace the other, and the
        // message could be lost with it.
        let links = [
            PeerLinks(controllers.identities[0], eventLoop: Self.eventLoop, logger: .silent), controllers.links(1),
        ]
        controllers.servers[0].acceptPeers { links[0].accept($0, from: $1) }
        await Self.connected(links[0], links[1])
        await links[0].close()
        while links[1].isConnected(to: 1) { await Task.yield() }
        for text in ["old", "new"] { links[1].send(OutgoingMessage(Array(text.utf8), key: 1), on: .raft, to: 1) }
        #expect(!links[1].send(OutgoingMessage([1]), on: .leaseRequests, to: 1))
        // Set the receiver (`inbox`) before connecting, because a message is dropped if it arrives before its receiver
        // is set.
        let first = PeerLinks(controllers.identities[0], eventLoop: Self.eventLoop, logger: .silent)
        let inbox = Inbox(first, .raft)
        controllers.servers[0].acceptPeers { first.accept($0, from: $1) }
        #expect(await inbox.next() == [Array("new".utf8)])
        #expect(links[1].reconnects >= 1)
        await links[1].close()
        let second = controllers.links(1)
        await Self.connected(first, second)
        await first.close()
        await second.close()
        await controllers.close()
    }

    @Test("a controller reports its last committed entry, and is reminded of it when it connects with an older log")
    func progress() async throws {
        let controllers = try await TestControllers(count: 3)
        let directory = FileManager.default.temporaryDirectory.appending(path: "\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        func start(_ position: Int) throws -> (links: PeerLinks, history: StartHistory) {
            let history = try StartHistory(path: "\(directory.path)/\(position)")
            return (controllers.links(position, starts: history), history)
        }
        let (first, second) = (try start(0), try start(1))
        first.history.record(42, acknowledgedBy: 1)
        try await eventually("controller 2 knows the entry") { second.history.acknowledged(by: 1) == 42 }
        await first.links.close()
        let restarted = try start(0)
        try await eventually("controller 1 is reminded of the entry") { restarted.history.requiredIndex == 42 }
        await restarted.links.close()
        await second.links.close()
        await controllers.close()
    }

    @Test("links that are no longer used are released")
    func release() throws {
        let controllers = (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
        let identity = try ClusterBootstrap(controllers: controllers).identities()[0]
        weak let topics = PeerLinks(identity, eventLoop: Self.eventLoop, logger: .silent).topics
        #expect(topics == nil)
    }

    @Test("two controllers are linked if only one of them can connect to the other", arguments: [0, 1])
    func oneDirection(blocked: Int) async throws {
        let controllers = try await TestControllers(count: 3)
        // This controller's attempts to connect never finish, as if it had an outdated IP address.
        let attempt = Self.eventLoop.makePromise(of: (any Channel).self)
        let waiting = PeerLinks(controllers.identities[blocked], eventLoop: Self.eventLoop, logger: .silent) {
            _,
            _,
            _ in
            attempt.futureResult
        }
        controllers.servers[blocked].acceptPeers { waiting.accept($0, from: $1) }
        waiting.connect()
        let other = controllers.links(1 - blocked)
        try await eventually { waiting.isConnected(to: other.local) && other.isConnected(to: waiting.local) }
        await waiting.close()
        await other.close()
        attempt.fail(CancellationError())
        await controllers.close()
    }

    @Test(
        "of two connections, both controllers keep the one from the larger id",
        arguments: [1, 2] as [UInt64],
        [[1, 2], [2, 1]] as [[UInt64]]
    )
    func twoConnections(own: UInt64, initiators: [UInt64]) throws {
        let controllers = (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
        let identity = try ClusterBootstrap(controllers: controllers).identities()[Int(own) - 1]
        let link = try #require(PeerLinks(identity, eventLoop: Self.eventLoop, logger: .silent).links[3 - own])
        let hello = PeerHello(clusterID: identity.clusterID, sender: 3 - own, receiver: own)
        var channels: [UInt64: EmbeddedChannel] = [:]
        for initiator in initiators {
            let channel = EmbeddedChannel()
            channels[initiator] = channel
            _ = link.use(channel, hello: hello, isInitiator: initiator == own) {}
        }
        #expect(link.channel === channels[2])
    }

    @Test("if both controllers connect at once, the one with the larger id never begins to use both connections")
    func simultaneous() throws {
        let controllers = (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
        let identity = try ClusterBootstrap(controllers: controllers).identities()[2]
        let links = PeerLinks(identity, eventLoop: Self.eventLoop, logger: .silent).links
        func accept(from peer: UInt64) -> Bool? {
            let hello = PeerHello(clusterID: identity.clusterID, sender: peer, receiver: 3)
            return links[peer]?.use(EmbeddedChannel(), hello: hello, isInitiator: false) {}
        }
        #expect(links[1]?.beginHello() == true && accept(from: 1) == false)
        #expect(accept(from: 2) == true && links[2]?.beginHello() == false)
    }

    @Test("another controller at the address of a peer is not used")
    func wrongPeer() async throws {
        let controllers = try await TestControllers(count: 3)
        let second = controllers.links(1)
        let wrong = ClusterController(id: 1, address: controllers.servers[1].address)
        let error = await #expect(throws: (any Error).self) {
            try await controllers.identities[2].dialPeer(wrong, Self.eventLoop, timeout: .seconds(300)) {
                $0.eventLoop.makeSucceededVoidFuture()
            }.get()
        }
        #expect(error.map { "\($0)" }?.contains("is not controller 1") == true)
        await second.close()
        await controllers.close()
    }

    @Test("an error of a receiver closes the connection, and the controllers connect again")
    func invalidMessage() async throws {
        struct Invalid: Error {}
        let controllers = try await TestControllers(count: 3)
        let (first, second) = (controllers.links(0), controllers.links(1))
        await Self.connected(first, second)
        first.receive(.raft) { _, _ in throw Invalid() }
        second.send(OutgoingMessage([1]), on: .raft, to: 1)
        while second.reconnects == 0 { await Task.yield() }
        let inbox = Inbox(first, .raft)
        await Self.connected(first, second)
        second.send(OutgoingMessage([2], key: 1), on: .raft, to: 1)
        #expect(await inbox.next() == [[2]])
        await first.close()
        await second.close()
        await controllers.close()
    }
}
