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

    init() { self.channel = EmbeddedChannel(handlers: [self.reads, ReadIntervalHandler(interval: .milliseconds(50))]) }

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

    @Test("after a read that has filled its buffer, the next one does not wait")
    func fullBuffer() throws {
        try self.receive(1_024)
        self.channel.read()
        #expect(self.reads.count == 1)
    }

    @Test("the end of an interval causes no read unless another handler has asked for one")
    func backPressure() throws {
        try self.receive(1)
        self.advance(to: 50)
        #expect(self.reads.count == 0)
    }
}
