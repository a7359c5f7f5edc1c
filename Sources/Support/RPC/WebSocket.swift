package import NIOCore

/// The kinds of WebSocket frames, with their opcodes from RFC 6455.
package enum WebSocketFrameKind: UInt8, Sendable {
    /// A frame that continues the message of an earlier frame.
    case continuation = 0x0
    case text = 0x1
    case binary = 0x2
    case close = 0x8
    case ping = 0x9
    case pong = 0xa
}

/// The codes from RFC 6455 that this program sends when it closes a WebSocket.
package enum WebSocketCloseCode: UInt16, Sendable {
    case normal = 1_000
    case goingAway = 1_001
    case protocolError = 1_002
    case unacceptableData = 1_003
    case invalidMessage = 1_007
    case policyViolation = 1_008
    case messageTooLarge = 1_009
}

/// The error for data that violates the WebSocket protocol or a limit of the reader. It contains the code and the
/// reason to send in a close frame.
package struct WebSocketViolation: Error, Sendable {
    package var code: WebSocketCloseCode
    /// The reason as text. The close frame contains at most 123 bytes of it.
    package var reason: String

    init(_ code: WebSocketCloseCode, _ reason: String) {
        self.code = code
        self.reason = reason
    }
}

/// Reads messages from the bytes that arrive on a WebSocket. Use one reader for each connection.
package struct WebSocketReader {
    /// Whether the server or the client uses the reader. The reader checks that frames from a client are masked, and
    /// that frames from a server are not, as the protocol requires.
    package enum Role: Sendable {
        case server, client
    }

    package struct Limits: Sendable, Hashable {
        package var frameBytes: Int
        package var messageBytes: Int
        package var framesPerMessage: Int

        package init(frameBytes: Int, messageBytes: Int, framesPerMessage: Int) {
            self.frameBytes = frameBytes
            self.messageBytes = messageBytes
            self.framesPerMessage = framesPerMessage
        }
    }

    package enum Event: Sendable {
        /// A complete text message.
        case text(ByteBuffer)
        /// The other end has sent a ping. Answer with a pong frame that has the same payload.
        case ping(ByteBuffer)
        case pong
        /// The other end has sent a close frame. Answer with a close frame that has the same code, unless you have
        /// already sent a close frame.
        case close(code: UInt16?)
    }

    private struct Frame {
        var kind: WebSocketFrameKind?
        var isLast: Bool
        var hasReservedBits: Bool
        var isMasked: Bool
        var payload: ByteBuffer
    }

    private let role: Role
    var limits: Limits
    /// The bytes that were received but not processed yet.
    private var buffer = ByteBuffer()
    /// The start of a message whose last frame has not arrived yet.
    private var partialMessage: ByteBuffer?
    private var partialFrames = 0
    /// True after a frame was too long, or a control frame (ping, pong or close) was split into several frames. The
    /// reader then ignores all later bytes.
    private var isBroken = false

    package init(role: Role, limits: Limits) {
        self.role = role
        self.limits = limits
    }

    /// The size of the received data that has not been returned yet.
    var bufferedBytes: Int { self.buffer.readableBytes + (self.partialMessage?.readableBytes ?? 0) }

    /// Adds received bytes, which can begin and end anywhere in a frame. Call `next()` afterwards until it returns
    /// `nil`.
    package mutating func append(_ bytes: ByteBuffer) {
        if self.isBroken { return }
        if self.buffer.readableBytes == 0 {
            // The server unmasks frames in place. Copy only the readable bytes for that, and not the buffer's whole capacity.
            self.buffer = self.role == .server ? ByteBuffer(buffer: bytes) : bytes
        } else {
            self.buffer.discardReadBytes()
            self.buffer.writeImmutableBuffer(bytes)
        }
    }

    /// Reads the next message, ping, pong or close frame. Returns `nil` if more bytes are needed.
    ///
    /// After an error, you can continue to call this method, for example to receive the other end's close frame. But if
    /// a frame was too long, or a control frame (ping, pong or close) was split into several frames, the method always
    /// returns `nil` from then on.
    package mutating func next() throws(WebSocketViolation) -> Event? {
        while let frame = try self.nextFrame() {
            guard !frame.hasReservedBits else {
                throw WebSocketViolation(.protocolError, "a reserved bit is set, but no extension was agreed on")
            }
            guard frame.isMasked == (self.role == .server) else {
                throw WebSocketViolation(.protocolError, "a client must mask its frames, and a server must not")
            }
            switch frame.kind {
            case .text, .continuation:
                guard (frame.kind == .continuation) == (self.partialMessage != nil) else {
                    throw WebSocketViolation(.protocolError, "the frames of two messages are mixed")
                }
                if let message = try self.appendToMessage(frame) { return .text(message) }
            case .ping: return .ping(frame.payload)
            case .pong: return .pong
            case .close:
                var payload = frame.payload
                return .close(code: payload.readInteger())
            case .binary:
                throw WebSocketViolation(
                    .unacceptableData,
                    "messages must be JSON in text frames, not in binary frames"
                )
            case nil: throw WebSocketViolation(.protocolError, "unknown kind of frame")
            }
        }
        // If all received bytes have been processed, free their memory, because the connection may now be idle for a
        // long time.
        if self.buffer.readableBytes == 0 { self.buffer = ByteBuffer() }
        return nil
    }

    /// Adds a frame to the current message. Returns the message if the frame was its last one.
    private mutating func appendToMessage(_ frame: Frame) throws(WebSocketViolation) -> ByteBuffer? {
        guard (self.partialMessage?.readableBytes ?? 0) + frame.payload.readableBytes <= self.limits.messageBytes else {
            throw WebSocketViolation(.messageTooLarge, "a message may have at most \(self.limits.messageBytes) bytes")
        }
        if frame.isLast, self.partialMessage == nil { return frame.payload }
        self.partialFrames += 1
        guard self.partialFrames <= self.limits.framesPerMessage else {
            throw WebSocketViolation(
                .messageTooLarge,
                "a message may have at most \(self.limits.framesPerMessage) frames"
            )
        }
        if self.partialMessage == nil {
            // Copy the payload. If it shared its memory with `buffer`, unmasking the next frame would copy all of that.
            self.partialMessage = ByteBuffer(buffer: frame.payload)
        } else {
            self.partialMessage?.writeImmutableBuffer(frame.payload)
        }
        guard frame.isLast else { return nil }
        defer {
            self.partialMessage = nil
            self.partialFrames = 0
        }
        return self.partialMessage
    }

    private mutating func nextFrame() throws(WebSocketViolation) -> Frame? {
        let start = self.buffer.readerIndex
        guard let flags = self.buffer.getInteger(at: start, as: UInt16.self) else { return nil }
        let (first, second) = (UInt8(flags >> 8), UInt8(flags & 0xff))
        var headerBytes = 2
        var length = UInt64(second & 0x7f)
        if first & 0x08 != 0 {
            guard length < 126 else { throw self.broken(.protocolError, "a control frame may have at most 125 bytes") }
            guard first & 0x80 != 0 else { throw self.broken(.protocolError, "a control frame must not be fragmented") }
        } else if length == 126 {
            guard let long = self.buffer.getInteger(at: start + 2, as: UInt16.self) else { return nil }
            (length, headerBytes) = (UInt64(long), 4)
        } else if length == 127 {
            guard let longer = self.buffer.getInteger(at: start + 2, as: UInt64.self) else { return nil }
            (length, headerBytes) = (longer, 10)
        }
        guard length <= self.limits.frameBytes else {
            throw self.broken(.messageTooLarge, "a frame may have at most \(self.limits.frameBytes) bytes")
        }
        let isMasked = second & 0x80 != 0
        let mask = isMasked ? self.buffer.getInteger(at: start + headerBytes, as: UInt32.self) : nil
        if isMasked { headerBytes += 4 }
        guard self.buffer.readableBytes >= headerBytes + Int(length) else { return nil }
        self.buffer.moveReaderIndex(forwardBy: headerBytes)
        if let mask { self.buffer.applyWebSocketMask(mask, from: self.buffer.readerIndex, length: Int(length)) }
        guard let payload = self.buffer.readSlice(length: Int(length)) else { return nil }
        return Frame(
            kind: WebSocketFrameKind(rawValue: first & 0x0f),
            isLast: first & 0x80 != 0,
            hasReservedBits: first & 0x70 != 0,
            isMasked: isMasked,
            payload: payload
        )
    }

    private mutating func broken(_ code: WebSocketCloseCode, _ reason: String) -> WebSocketViolation {
        self.isBroken = true
        self.buffer = ByteBuffer()
        return WebSocketViolation(code, reason)
    }
}

extension ByteBuffer {
    /// Appends one frame that contains a complete message. You can append several frames to a buffer and send them with
    /// one write.
    ///
    /// - Parameters:
    ///   - mask: the key that masks the payload. A client must choose a new random key for each frame. A server must
    ///     pass `nil`.
    ///   - writePayload: appends the payload to the buffer. It must not change the buffer in any other way.
    package mutating func writeWebSocketFrame(
        _ kind: WebSocketFrameKind,
        mask: UInt32?,
        _ writePayload: (inout ByteBuffer) -> Void
    ) {
        // The size of the header depends on the length of the payload, which is not known yet. Most payloads have 126
        // to 65,535 bytes, so reserve space for the header of such a payload. If the payload has another length, the
        // code below moves it.
        let maskBytes = mask == nil ? 0 : 4
        let start = self.writerIndex
        let expectedPayload = start + 4 + maskBytes
        self.reserveCapacity(expectedPayload)
        self.moveWriterIndex(to: expectedPayload)
        writePayload(&self)
        let length = self.writerIndex - expectedPayload
        if let mask { self.applyWebSocketMask(mask, from: expectedPayload, length: length) }

        let payload = start + (length < 126 ? 2 : length <= Int(UInt16.max) ? 4 : 10) + maskBytes
        if payload != expectedPayload {
            // Ignore errors. This call throws only if the bytes are outside of the buffer, which is impossible here.
            _ = try? self.copyBytes(at: expectedPayload, to: payload, length: length)
            self.moveWriterIndex(to: payload + length)
        }
        let flags = UInt16(0x80 | kind.rawValue) << 8 | (mask == nil ? 0 : 0x80)
        let offset = start - self.readerIndex
        self.withUnsafeMutableReadableBytes { bytes in
            func store<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value, at position: Int) {
                bytes.storeBytes(of: value.bigEndian, toByteOffset: offset + position, as: Value.self)
            }
            switch length {
            case ..<126: store(flags | UInt16(length), at: 0)
            case ...Int(UInt16.max): store(UInt32(flags | 126) << 16 | UInt32(length), at: 0)
            default:
                store(flags | 127, at: 0)
                store(UInt64(length), at: 2)
            }
            if let mask { store(mask, at: payload - start - 4) }
        }
    }

    /// Appends one frame that contains `payload` as a complete message.
    package mutating func writeWebSocketFrame(_ kind: WebSocketFrameKind, _ payload: ByteBuffer, mask: UInt32?) {
        self.writeWebSocketFrame(kind, mask: mask) { $0.writeImmutableBuffer(payload) }
    }

    /// Appends a close frame. The reason is shortened to 123 bytes, because the protocol does not allow more.
    mutating func writeWebSocketClose(code: UInt16, reason: String, mask: UInt32?) {
        self.writeWebSocketFrame(.close, mask: mask) { buffer in
            buffer.writeInteger(code)
            var reason = reason
            while reason.utf8.count > 123 { reason.removeLast() }
            buffer.writeString(reason)
        }
    }

    /// Masks or unmasks `length` readable bytes from the index `start` on.
    mutating func applyWebSocketMask(_ mask: UInt32, from start: Int, length: Int) {
        let skipped = start - self.readerIndex
        self.withUnsafeMutableReadableBytes { readable in
            let bytes = UnsafeMutableRawBufferPointer(rebasing: readable[skipped..<skipped + length])
            let twice = (UInt64(mask) << 32 | UInt64(mask)).bigEndian
            var offset = 0
            while bytes.count - offset >= 32 {
                let words = bytes.loadUnaligned(fromByteOffset: offset, as: SIMD4<UInt64>.self)
                bytes.storeBytes(of: words ^ twice, toByteOffset: offset, as: SIMD4<UInt64>.self)
                offset += 32
            }
            while bytes.count - offset >= 8 {
                let word = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                bytes.storeBytes(of: word ^ twice, toByteOffset: offset, as: UInt64.self)
                offset += 8
            }
            while offset < bytes.count {
                bytes[offset] ^= UInt8(truncatingIfNeeded: mask >> (24 - offset % 4 * 8))
                offset += 1
            }
        }
    }
}
