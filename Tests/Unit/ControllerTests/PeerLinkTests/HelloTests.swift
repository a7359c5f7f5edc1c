import HoldfastConsensus
import HoldfastPeerTesting
import HoldfastUtilities
import NIOCore
import NIOEmbedded
import Testing

@testable import HoldfastController

@Suite struct HelloTests {
    /// A connection from controller 2 to controller 1, without a socket. The test acts as controller 2, and the code
    /// under test as controller 1.
    private final class Connection {
        let channel = EmbeddedChannel()
        let clusterID: String

        init() throws {
            let identity = try ClusterBootstrap(
                controllers: (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
            ).identities()[0]
            self.clusterID = identity.clusterID
            let links = PeerLinks(identity, eventLoop: self.channel.embeddedEventLoop, logger: .silent)
            try self.channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
            try links.accept(self.channel, from: 2).wait()
        }

        deinit { _ = try? self.channel.finish() }

        func hello(
            cluster: String? = nil,
            sender: UInt64 = 2,
            receiver: UInt64 = 1,
            versions: ClosedRange<UInt16> = FormatVersion.peerProtocols
        ) -> [UInt8] {
            var buffer = ByteBuffer(integer: 1 as UInt8)
            PeerHello(
                versions: versions,
                clusterID: cluster ?? self.clusterID,
                sender: sender,
                receiver: receiver
            ).write(to: &buffer)
            return Array(buffer.readableBytesView)
        }

        func receive(_ message: [UInt8], on stream: PeerStream = .control, remaining: Int = 0) throws {
            var frame = ByteBuffer()
            frame.writeFrame(stream, remaining: remaining, message)
            try self.channel.writeInbound(frame)
            self.channel.embeddedEventLoop.run()
        }

        /// Returns the messages that controller 1 has sent since the last call.
        func answers() throws -> [String] {
            var answers: [String] = []
            while var written = try self.channel.readOutbound(as: ByteBuffer.self) {
                while let frame = try written.readFrame() { answers.append(String(buffer: frame.payload)) }
            }
            return answers
        }
    }

    @Test("a correct hello is answered with a hello")
    func correct() throws {
        let connection = try Connection()
        try connection.receive(connection.hello())
        let answer = try #require(try connection.answers().first)
        var rest = ByteBuffer(string: String(answer.dropFirst()))
        let hello = try PeerHello(reading: &rest)
        #expect(hello.sender == 1 && hello.receiver == 2)
        #expect(connection.channel.isActive)
    }

    @Test(
        "a controller of another cluster, with another id, with a wrong address or without a common version is rejected",
        arguments: [
            ("other", 2, 1, 4...5, "belongs to cluster other"),
            (nil, 3, 1, 4...5, "certificate names controller 2 and the hello controller 3"),
            (nil, 2, 3, 4...5, "tried to connect to controller 3"),
            (nil, 2, 1, 4...4, "versions 4 to 4"),
            (nil, 2, 1, 8...9, "versions 8 to 9"),
        ] as [(String?, UInt64, UInt64, ClosedRange<UInt16>, String)]
    )
    func wrong(
        cluster: String?,
        sender: UInt64,
        receiver: UInt64,
        versions: ClosedRange<UInt16>,
        reason: String
    ) throws {
        let connection = try Connection()
        try connection.receive(
            connection.hello(cluster: cluster, sender: sender, receiver: receiver, versions: versions)
        )
        let answers = try connection.answers()
        #expect(answers.count == 1 && answers.first?.contains(reason) == true, "\(answers)")
        #expect(!connection.channel.isActive)
    }

    @Test("controllers use the newest version that both support")
    func versions() {
        func newest(_ versions: ClosedRange<UInt16>) -> UInt16? {
            PeerHello(versions: versions, clusterID: "", sender: 1, receiver: 2).commonVersion(with: 3...5)
        }
        #expect([newest(1...2), newest(1...3), newest(4...9), newest(6...7)] == [nil, 3, 5, nil])
    }

    @Test("anything but a hello at the beginning is rejected")
    func noHello() throws {
        for (message, stream) in [([9], .control), ([2, 65], .control), ([1], .control), ([1], .raft)]
            as [([UInt8], PeerStream)]
        {
            let connection = try Connection()
            try connection.receive(message, on: stream)
            #expect(try connection.answers().first?.contains("not a hello") == true, "\(message) on \(stream)")
            #expect(!connection.channel.isActive)
        }
    }

    @Test("after the hello, invalid frames and messages that are too long end the connection")
    func invalidMessages() throws {
        let cases: [(Connection) throws -> Void] = [
            { try $0.receive([9, 9]) },
            { try $0.receive([1], on: .leaseRequests, remaining: PeerStream.leaseRequests.messageLimit) },
            {
                try $0.receive([1], on: .topics, remaining: 5)
                try $0.receive([1], on: .topics, remaining: 5)
            },
            { try $0.channel.writeInbound(ByteBuffer(bytes: [0, 0, 0, 2, 1, 2])) },
        ]
        for (index, send) in cases.enumerated() {
            let connection = try Connection()
            try connection.receive(connection.hello())
            #expect(connection.channel.isActive)
            try send(connection)
            #expect(try connection.answers().count == 2, "case \(index)")
            #expect(!connection.channel.isActive, "case \(index)")
        }
    }

    @Test("a connection on which nothing arrives for 5 s is closed", arguments: [true, false])
    func silence(isOpen: Bool) throws {
        let connection = try Connection()
        if isOpen { try connection.receive(connection.hello()) }
        connection.channel.embeddedEventLoop.advanceTime(by: .seconds(4))
        #expect(connection.channel.isActive)
        // An empty message is a ping. After it, the connection may be silent for another 5 s.
        if isOpen {
            try connection.receive([])
            connection.channel.embeddedEventLoop.advanceTime(by: .seconds(4))
            #expect(connection.channel.isActive)
        }
        connection.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        #expect(!connection.channel.isActive)
    }
}
