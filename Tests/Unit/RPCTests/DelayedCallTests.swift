import HoldfastWire
import NIOCore
import NIOEmbedded
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("Calls that may wait for others")
struct DelayedCallTests {
    /// The client's end of a connection, with a virtual clock.
    private struct Connection {
        let channel = EmbeddedChannel()
        let handler: RPCClientHandler

        init() throws {
            self.handler = RPCClientHandler(eventLoop: self.channel.eventLoop)
            try self.handler.socket.install(on: self.channel, owner: self.handler)
        }

        /// Starts a call. The text of its message is just the number `id`.
        func call(_ id: UInt64, mayWait: Bool, ended: @escaping @Sendable () -> Void = {}) {
            let message = ByteBuffer(string: "\(id)")
            self.handler.commands.append(
                .call(.init(id: id, message: message, deadline: .distantFuture, mayWait: mayWait) { _ in ended() })
            )
            self.channel.embeddedEventLoop.run()
        }

        /// Advances the clock, and returns the messages of each write since the last call.
        func writes(afterMilliseconds milliseconds: Int64 = 0) throws -> [[String]] {
            self.channel.embeddedEventLoop.advanceTime(by: .milliseconds(milliseconds))
            let server = try EmbeddedWebSocket(.server)
            var writes: [[String]] = []
            while let bytes = try self.channel.readOutbound(as: ByteBuffer.self) {
                writes.append(try server.receive(bytes))
            }
            return writes
        }
    }

    @Test("the first call is sent at once, and those of the next 50 ms share one write")
    func batch() throws {
        let connection = try Connection()
        for id in 1...3 as ClosedRange<UInt64> { connection.call(id, mayWait: true) }
        #expect(try connection.writes(afterMilliseconds: 49) == [["1"]])
        #expect(try connection.writes(afterMilliseconds: 1) == [["2", "3"]])
        #expect(try connection.writes(afterMilliseconds: 50).isEmpty)
        connection.call(4, mayWait: true)
        #expect(try connection.writes() == [["4"]])
        _ = try connection.channel.finish()
    }

    @Test("a delayed call fails if the connection is lost")
    func lost() async throws {
        try await confirmation { failed in
            let connection = try Connection()
            connection.call(1, mayWait: true)
            connection.call(2, mayWait: true) { failed() }
            _ = try connection.channel.finish()
        }
    }

    @Test("an ordinary call never waits, and is sent after the delayed ones")
    func urgent() throws {
        let connection = try Connection()
        for id in 1...4 as ClosedRange<UInt64> { connection.call(id, mayWait: id < 3) }
        #expect(try connection.writes() == [["1"], ["2", "3"], ["4"]])
        #expect(try connection.writes(afterMilliseconds: 50).isEmpty)
        _ = try connection.channel.finish()
    }
}
