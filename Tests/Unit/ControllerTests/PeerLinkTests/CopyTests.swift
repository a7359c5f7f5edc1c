import HoldfastPeerTesting
import NIOCore
import NIOEmbedded
import Testing

@testable import HoldfastController

/// The code under test is controller 1. Each test acts as the processes that claim to be controller 2.
@Suite struct CopyTests {
    private static let original = Starts(count: 1, ids: [1])
    /// The record of both a restarted controller and a copy.
    private static let later = Starts(count: 2, ids: [1, 2])

    private let loop = EmbeddedEventLoop()
    private let history: StartHistory
    private let clusterID: String
    private let links: PeerLinks

    init() throws {
        let controllers = (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\($0)") }
        var identity = try ClusterBootstrap(controllers: controllers).identities()[0]
        self.history = try StartHistory(path: "/nonexistent/starts.json")
        identity.starts = self.history
        self.clusterID = identity.clusterID
        self.links = PeerLinks(identity, eventLoop: self.loop, logger: .silent) { _, loop, _ in
            loop.makeFailedFuture(CancellationError())
        }
    }

    private func call(with starts: Starts, acknowledged: UInt64 = 0) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel(loop: self.loop)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try self.links.accept(channel, from: 2).wait()
        var message = ByteBuffer(integer: 1 as UInt8)
        PeerHello(clusterID: self.clusterID, sender: 2, receiver: 1, starts: starts, acknowledged: acknowledged)
            .write(to: &message)
        try self.send(Array(message.readableBytesView), on: channel)
        return channel
    }

    /// Sends a control message, by default a ping.
    private func send(_ message: [UInt8] = [], on channel: EmbeddedChannel) throws {
        var frame = ByteBuffer()
        frame.writeFrame(.control, message)
        try channel.writeInbound(frame)
        self.loop.run()
    }

    private func lastMessage(on channel: EmbeddedChannel) throws -> String? {
        var last: String?
        while var written = try channel.readOutbound(as: ByteBuffer.self) {
            while let frame = try written.readFrame() { last = String(buffer: frame.payload) }
        }
        return last
    }

    private var channelInUse: (any Channel)? { self.links.links[2]?.channel }

    private var refusal: Refusal? {
        do { try self.history.save() } catch { if case .refused(let reason) = error.code { return reason } }
        return nil
    }

    @Test("a caller is refused as a copy if the original keeps sending, and nothing of it is recorded")
    func copy() throws {
        let original = try self.call(with: Self.original)
        let copy = try self.call(with: Self.later, acknowledged: 99)
        for _ in 1...3 {
            #expect(try self.lastMessage(on: copy) == nil)
            self.loop.advanceTime(by: .seconds(1))
            try self.send(on: original)
        }
        #expect(try self.lastMessage(on: copy)?.hasSuffix("\0copy") == true)
        #expect(!copy.isActive && self.channelInUse === original)
        #expect(self.history.requiredIndex == 0 && !self.history.isOutdated(Self.original, of: 2))
    }

    @Test("a restarted controller is accepted as soon as its old connection ends, even after late frames")
    func restart() throws {
        let old = try self.call(with: Self.original)
        let new = try self.call(with: Self.later)
        for _ in 1...2 {
            self.loop.advanceTime(by: .seconds(1))
            for _ in 1...3 { try self.send(on: old) }
        }
        old.close(promise: nil)
        self.loop.run()
        #expect(self.channelInUse === new)
        try self.send(on: new)
        #expect(self.history.isOutdated(Self.original, of: 2))
    }

    @Test("a controller whose host has crashed is accepted when its old connection times out")
    func crashedHost() throws {
        _ = try self.call(with: Self.original)
        self.loop.advanceTime(by: .milliseconds(4_500))
        let new = try self.call(with: Self.later)
        self.loop.advanceTime(by: .milliseconds(500))
        #expect(self.channelInUse === new)
    }

    @Test("a controller whose disk was reset is refused, also while its old connection is still open")
    func resetDisk() throws {
        let old = try self.call(with: Self.later)
        try self.send(on: old)
        let reset = try self.call(with: Starts(count: 2, ids: [1, 3]))
        old.close(promise: nil)
        self.loop.run()
        #expect(try self.lastMessage(on: reset)?.hasSuffix("\0outdated") == true)
    }

    @Test("a caller that refuses this controller neither ends it nor is recorded")
    func divergedCopy() throws {
        try self.send([2] + "any text\0outdated".utf8, on: self.call(with: Self.later, acknowledged: 99))
        #expect(self.refusal == nil && self.history.requiredIndex == 0)
        #expect(!self.history.isOutdated(Self.original, of: 2))
    }

    @Test(
        "the code of a rejection decides whether the controller ends, and not its text",
        arguments: [
            ("any text\0copy", .copy),
            ("any text\0removed", .removed),
            ("controller 1 must not run: it is not a member of the cluster any more\0unknown", nil),
            ("controller 1 must not run: it is not a member of the cluster any more", nil),
            ("controller 1 has not sent anything for 5 s", nil),
        ] as [(String, Refusal?)]
    )
    func rejection(text: String, expected: Refusal?) throws {
        let channel = EmbeddedChannel(loop: self.loop)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try self.links.links[2]?.addHandlers(to: channel, isInitiator: true).wait()
        try self.send([2] + text.utf8, on: channel)
        #expect(self.refusal == expected)
    }
}
