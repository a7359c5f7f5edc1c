import NIOCore
import NIOEmbedded
import NIOWebSocket
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("WebSocket frames")
struct WebSocketTests {
    /// Returns a frame. `flags` contains the upper four bits of its first byte.
    /// `0x80` means that the frame is the last one of its message, and 0 that more frames follow.
    private func frame(
        _ kind: WebSocketOpcode,
        _ text: String,
        flags: UInt8 = 0x80,
        isMasked: Bool = true
    ) -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeWebSocketFrame(kind, ByteBuffer(string: text), isMasked: isMasked)
        buffer.setInteger(flags | UInt8(webSocketOpcode: kind), at: 0)
        return buffer
    }

    /// Reads `frames` as if they arrived on a connection, and returns the messages.
    private func read(_ frames: [ByteBuffer], role: WebSocket.Role = .server) throws -> [String] {
        try frames.flatMap(EmbeddedWebSocket(role).receive)
    }

    private func code(of frames: [ByteBuffer], role: WebSocket.Role = .server) -> WebSocketErrorCode? {
        do {
            _ = try self.read(frames, role: role)
            return nil
        } catch {
            return (error as? WebSocketViolation)?.code
        }
    }

    @Test("a message arrives complete, however its bytes are split", arguments: [0, 125, 126, 65_536], [true, false])
    func roundTrip(length: Int, isRequest: Bool) throws {
        let sender = try EmbeddedWebSocket(isRequest ? .client : .server)
        let receiver = try EmbeddedWebSocket(isRequest ? .server : .client, messageBytes: length)
        let text = String(decoding: (0..<length).map { UInt8(32 + $0 % 89) }, as: UTF8.self)
        sender.socket.write(ByteBuffer(string: text))
        sender.socket.flush()
        var received: [String] = []
        while var bytes = try sender.channel.readOutbound(as: ByteBuffer.self) {
            #expect(bytes.readableBytes <= 16_000)
            received += try receiver.receive(bytes.readSlice(length: 1) ?? ByteBuffer())
            received += try receiver.receive(bytes)
        }
        #expect(received == [text])
    }

    @Test("a higher limit applies to a message that has already arrived")
    func raisedLimit() throws {
        let server = try EmbeddedWebSocket(.server, messageBytes: 5)
        for text in ["login", "a longer request"] { try server.channel.writeInbound(self.frame(.text, text)) }
        _ = try server.socket.next()
        server.socket.messageBytes = 16
        #expect(try server.receive(ByteBuffer()) == ["a longer request"])
    }

    @Test("bytes after a frame that is too large are not stored")
    func discarding() throws {
        let server = try EmbeddedWebSocket(.server, messageBytes: 1)
        #expect(throws: WebSocketViolation.self) { try server.receive(self.frame(.text, "ab")) }
        #expect(try server.receive(self.frame(.text, "a")).isEmpty && server.socket.bufferedBytes == 0)
    }

    @Test("the frames of a message are joined, even with a ping between them")
    func fragments() throws {
        let frames = [
            self.frame(.text, "ab", flags: 0), self.frame(.ping, "?"), self.frame(.continuation, "", flags: 0),
            self.frame(.continuation, "cd"), self.frame(.text, "0123456789"),
        ]
        #expect(try self.read(frames) == ["abcd", "0123456789"])
    }

    @Test("a protocol violation is reported with the matching close code")
    func violations() {
        let first = self.frame(.text, "a", flags: 0)
        let more = self.frame(.continuation, "", flags: 0)
        #expect(self.code(of: [first, self.frame(.text, "b")]) == .protocolError)
        #expect(self.code(of: [self.frame(.continuation, "b")]) == .protocolError)
        #expect(self.code(of: [self.frame(.text, "b", isMasked: false)]) == .protocolError)
        #expect(self.code(of: [self.frame(.text, "b", flags: 0xC0)]) == .protocolError)
        #expect(self.code(of: [self.frame(.ping, "b", flags: 0)]) == .protocolError)
        #expect(self.code(of: [self.frame(.binary, "b")]) == .unacceptableData)
        #expect(self.code(of: [self.frame(.text, "0123456789a")]) == .messageTooLarge)
        #expect(self.code(of: [self.frame(.text, "0123456789abc")]) == .messageTooLarge)
        #expect(self.code(of: [first, self.frame(.continuation, "0123456789")]) == .messageTooLarge)
        #expect(self.code(of: [first, more, more, more, more]) == .messageTooLarge)
        #expect(self.code(of: [first, more, more, self.frame(.continuation, "b")]) == nil)
    }

    @Test("a client rejects masked frames")
    func client() {
        #expect(self.code(of: [self.frame(.text, "a")], role: .client) == .protocolError)
        #expect(self.code(of: [self.frame(.text, "a", isMasked: false)], role: .client) == nil)
    }

    @Test("the close frame is read after a violation")
    func closeAfterViolation() throws {
        let server = try EmbeddedWebSocket(.server)
        var bytes = self.frame(.binary, "b")
        bytes.writeWebSocketFrame(.connectionClose, ByteBuffer(integer: UInt16(1_003)))
        #expect(throws: WebSocketViolation.self) { try server.receive(bytes) }
        guard case .close(code: 1_003) = try server.socket.next() else {
            Issue.record("the close frame was not read")
            return
        }
    }

    @Test("a long reason is shortened without splitting a character")
    func longReason() throws {
        let server = try EmbeddedWebSocket(.server)
        server.socket.sendClose(.protocolError, reason: String(repeating: "ä", count: 100))
        let bytes = try server.channel.readOutbound(as: ByteBuffer.self)
        #expect(bytes?.readableBytes == 126)
    }

    @Test("a control frame may have 125 bytes")
    func controlFrame() throws {
        let server = try EmbeddedWebSocket(.server, messageBytes: 200)
        _ = try server.receive(self.frame(.ping, String(repeating: "b", count: 125)))
        let error = #expect(throws: WebSocketViolation.self) {
            try server.receive(self.frame(.ping, String(repeating: "b", count: 126)))
        }
        #expect(error?.code == .protocolError)
    }
}
