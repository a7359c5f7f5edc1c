import NIOCore
import NIOEmbedded
import Testing

@testable import RPC

@Suite struct ReadIntervalTests {
    /// Counts the requests to read from the socket.
    private final class ReadCounter: ChannelOutboundHandler {
        typealias OutboundIn = Never

        var count = 0

        func read(context: ChannelHandlerContext) { self.count += 1 }
    }

    private let reads = ReadCounter()
    private let channel: EmbeddedChannel
    private let handler: ReadIntervalHandler

    init() throws { try self.init(serverNumber: 0) }

    /// Begins with an unanswered request at the time 0.
    private init(serverNumber: UInt64) throws {
        self.handler = ReadIntervalHandler(interval: .milliseconds(50), serverNumber: serverNumber)
        self.channel = EmbeddedChannel(handlers: [self.reads, self.handler])
        try self.receive(1)
    }

    /// Receives bytes in a buffer of 1,024 bytes, and checks that they are passed on immediately.
    private func receive(_ count: Int) throws {
        var bytes = self.channel.allocator.buffer(capacity: 1_024)
        bytes.writeRepeatingByte(1, count: count)
        try self.channel.writeInbound(bytes)
        #expect(try self.channel.readInbound() == bytes)
    }

    private func advance(to milliseconds: UInt64) {
        self.channel.embeddedEventLoop.advanceTime(to: .uptimeNanoseconds(milliseconds * 1_000_000))
    }

    @Test("after a read, the next one waits for a multiple of the interval", arguments: [50, 70, 99] as [UInt64])
    func waits(arrival: UInt64) throws {
        self.advance(to: arrival)
        try self.receive(1_023)
        self.channel.read()
        self.advance(to: 99)
        #expect(self.reads.count == 0)
        self.advance(to: 100)
        #expect(self.reads.count == 1)
    }

    @Test(
        "servers with different numbers read at different times",
        arguments: [(1, 81), (2, 62), (3, 93), (.max, 54)] as [(UInt64, UInt64)]
    )
    func phases(serverNumber: UInt64, time: UInt64) throws {
        let server = try Self(serverNumber: serverNumber)
        #expect(try server.pauses(at: 50))
        server.advance(to: time - 1)
        #expect(server.reads.count == 0)
        server.advance(to: time)
        #expect(server.reads.count == 1)
    }

    @Test("after a read that has filled its buffer, the next one does not wait")
    func fullBuffer() throws {
        self.advance(to: 40)
        try self.receive(1_024)
        self.channel.read()
        #expect(self.reads.count == 1)
    }

    /// Receives a request, and returns whether the next read has to wait.
    private func pauses(at milliseconds: UInt64) throws -> Bool {
        self.advance(to: milliseconds)
        try self.receive(1)
        let before = self.reads.count
        self.channel.read()
        return self.reads.count == before
    }

    @Test("pauses begin when the client sends more after 40 ms without a response")
    func steadyClient() throws {
        #expect(try [39, 40].map(self.pauses) == [false, true])
    }

    @Test("pauses end after 250 ms if the client waits for each response")
    func waitingClient() throws {
        for time in [50, 299, 300, 1_000] as [UInt64] {
            #expect(try self.pauses(at: time) == (time < 300))
            try self.channel.writeOutbound(ByteBuffer(string: "response"))
        }
    }

    @Test("a read of 4 KiB prevents pauses for two seconds", arguments: [(4_095, true), (4_096, false)])
    func busyClient(bytes: Int, pausesEarly: Bool) throws {
        try self.receive(bytes)
        #expect(try [1_999, 2_000].map(self.pauses) == [pausesEarly, true])
    }

    @Test("the interval zero prevents pauses")
    func zeroInterval() throws {
        self.handler.interval = .zero
        #expect(try !self.pauses(at: 40))
    }

    @Test("the end of an interval causes no read unless another handler has asked for one")
    func backPressure() throws {
        self.advance(to: 40)
        try self.receive(1)
        self.advance(to: 50)
        #expect(self.reads.count == 0)
    }
}
