import NIOCore
import Testing

@testable import RPC

@Suite("WebSocket frames")
struct WebSocketTests {
    /// Returns a frame, which is masked unless `mask` is `nil`. `flags` contains the upper four bits of its first byte.
    /// `0x80` means that the frame is the last one of its message, and 0 that more frames follow.
    private func frame(
        _ kind: WebSocketFrameKind,
        _ text: String,
        flags: UInt8 = 0x80,
        mask: UInt32? = 0x0102_0304
    ) -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeWebSocketFrame(kind, ByteBuffer(string: text), mask: mask)
        buffer.setInteger(flags | kind.rawValue, at: 0)
        return buffer
    }

    /// Reads `frames` as if they arrived on a connection, and returns the texts of all messages and pings.
    private func read(_ frames: [ByteBuffer], role: WebSocketReader.Role = .server) throws -> [String] {
        var reader = WebSocketReader(
            role: role,
            limits: .init(frameBytes: 12, messageBytes: 10, framesPerMessage: 4)
        )
        var texts: [String] = []
        for frame in frames {
            reader.append(frame)
            while let event = try reader.next() {
                switch event {
                case .text(let text), .ping(let text): texts.append(String(buffer: text))
                case .pong, .close: break
                }
            }
        }
        return texts
    }

    private func code(of frames: [ByteBuffer], role: WebSocketReader.Role = .server) -> WebSocketCloseCode? {
        do {
            _ = try self.read(frames, role: role)
            return nil
        } catch {
            return (error as? WebSocketViolation)?.code
        }
    }

    @Test(
        "a frame that is written is read back",
        arguments: [0, 1, 7, 8, 125, 126, 1_000, 65_535, 65_536],
        [nil, 0xF102_0304] as [UInt32?]
    )
    func roundTrip(length: Int, mask: UInt32?) throws {
        let payload = ByteBuffer(bytes: (0..<length).map { UInt8(truncatingIfNeeded: $0 &* 37) })
        var buffer = ByteBuffer(string: "before")
        buffer.moveReaderIndex(forwardBy: 2)
        buffer.writeWebSocketFrame(.text, payload, mask: mask)
        #expect(buffer.readString(length: 4) == "fore")
        let header = length < 126 ? 2 : length < 65_536 ? 4 : 10
        #expect(buffer.readableBytes == header + (mask == nil ? 0 : 4) + length)
        var reader = WebSocketReader(
            role: mask == nil ? .client : .server,
            limits: .init(frameBytes: length, messageBytes: length, framesPerMessage: 1)
        )
        // Pass the frame to the reader in two parts, because TCP may also deliver it in parts.
        let firstPart = buffer.readSlice(length: buffer.readableBytes / 2)
        reader.append(firstPart ?? ByteBuffer())
        let early = try reader.next()
        #expect(early == nil)
        reader.append(buffer)
        guard case .text(let message) = try reader.next() else {
            Issue.record("the message was not read")
            return
        }
        #expect(message == payload)
    }

    @Test("the frames of a message are joined, even with a ping between them")
    func fragments() throws {
        let frames = [
            self.frame(.text, "ab", flags: 0), self.frame(.ping, "?"), self.frame(.continuation, "", flags: 0),
            self.frame(.continuation, "cd"), self.frame(.text, "0123456789"),
        ]
        #expect(try self.read(frames) == ["?", "abcd", "0123456789"])
    }

    @Test("a protocol violation is reported with the matching close code")
    func violations() {
        let first = self.frame(.text, "a", flags: 0)
        let more = self.frame(.continuation, "", flags: 0)
        #expect(self.code(of: [first, self.frame(.text, "b")]) == .protocolError)
        #expect(self.code(of: [self.frame(.continuation, "b")]) == .protocolError)
        #expect(self.code(of: [self.frame(.text, "b", mask: nil)]) == .protocolError)
        #expect(self.code(of: [self.frame(.text, "b", flags: 0xC0)]) == .protocolError)
        #expect(self.code(of: [self.frame(.ping, "b", flags: 0)]) == .protocolError)
        #expect(self.code(of: [self.frame(.ping, String(repeating: "b", count: 126))]) == .protocolError)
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
        #expect(self.code(of: [self.frame(.text, "a", mask: nil)], role: .client) == nil)
    }

    @Test("the close frame is read after a violation")
    func closeAfterViolation() throws {
        var reader = WebSocketReader(
            role: .server,
            limits: .init(frameBytes: 99, messageBytes: 99, framesPerMessage: 1)
        )
        reader.append(self.frame(.binary, "b"))
        var close = ByteBuffer()
        close.writeWebSocketClose(code: 1_003, reason: "", mask: 7)
        reader.append(close)
        #expect(throws: WebSocketViolation.self) { try reader.next() }
        guard case .close(code: 1_003) = try reader.next() else {
            Issue.record("the close frame was not read")
            return
        }
    }

    @Test("a long reason is shortened without splitting a character")
    func longReason() {
        var buffer = ByteBuffer()
        buffer.writeWebSocketClose(code: 1_002, reason: String(repeating: "ä", count: 100), mask: nil)
        #expect(buffer.readableBytes == 2 + 2 + 122)
    }
}
