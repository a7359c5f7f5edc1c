package import NIOCore
package import NIOWebSocket

/// The error for data that violates the WebSocket protocol or a limit. It contains the code and the reason to send in a
/// close frame.
package struct WebSocketViolation: Error, Sendable {
    package var code: WebSocketErrorCode
    package var reason: String

    package init(_ code: WebSocketErrorCode, _ reason: String) {
        self.code = code
        self.reason = reason
    }
}

/// Receives and sends the text messages of one connection, with NIOWebSocket's frames. Use it only on the channel's
/// event loop.
///
/// The last handler of the pipeline owns this object, and calls `next` after each `channelReadComplete`. Frames are
/// decoded only when `next` is called. So a server can pause between two requests, and can raise `messageBytes` when
/// the client has logged in.
package final class WebSocket: ChannelInboundHandler {
    package typealias InboundIn = WebSocketFrame

    /// A client must mask its frames, and a server must not.
    package enum Role: Sendable {
        case server, client
    }

    package enum Event: Sendable {
        /// A complete text message.
        case text(ByteBuffer)
        /// A ping or a pong arrived. The caller need not reply, because `next` has already sent the pong for a ping.
        case keepAlive
        /// The other end has sent a close frame. Answer with the same code, unless you have already sent a close frame.
        case close(code: UInt16?)
    }

    /// The maximum size of a received message. A change applies from the next frame on.
    package var messageBytes: Int
    private let framesPerMessage: Int
    private let role: Role
    private let buffers = ConnectionBuffers()
    private var context: ChannelHandlerContext?
    /// The decoder of the current frame. Each frame gets a new one, because a decoder's size limit cannot change.
    private var decoder: WebSocketFrameDecoder?
    private var decodedFrames: [WebSocketFrame] = []
    /// The start of a message whose last frame has not arrived yet.
    private var partialMessage = ByteBuffer()
    private var partialFrames = 0
    private var isCloseSent = false

    package init(role: Role, messageBytes: Int, framesPerMessage: Int) {
        self.role = role
        self.messageBytes = messageBytes
        self.framesPerMessage = framesPerMessage
    }

    /// Adds this object's handlers to the end of the channel's pipeline, followed by `owner`.
    package func install(on channel: any Channel, owner: any ChannelHandler) throws {
        try channel.pipeline.syncOperations.addHandlers(self.buffers, WebSocketFrameEncoder(), self, owner)
    }

    package func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    package func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    // MARK: Receiving

    /// The size of the received data that `next` has not returned yet.
    package var bufferedBytes: Int { self.buffers.received.readableBytes + self.partialMessage.readableBytes }

    /// Returns the next message or control frame, or `nil` if more bytes are needed.
    ///
    /// After an error, you can continue to call this method to receive the other end's close frame. But after a frame
    /// that cannot be decoded, it always returns `nil`.
    package func next() throws(WebSocketViolation) -> Event? {
        while let frame = try self.nextFrame() {
            guard !frame.rsv1, !frame.rsv2, !frame.rsv3 else {
                throw WebSocketViolation(.protocolError, "a reserved bit is set, but no extension was agreed on")
            }
            guard (frame.maskKey != nil) == (self.role == .server) else {
                throw WebSocketViolation(.protocolError, "a client must mask its frames, and a server must not")
            }
            switch frame.opcode {
            case .text, .continuation: if let message = try self.appendToMessage(frame) { return .text(message) }
            case .ping:
                self.send(.pong, frame.unmaskedData)
                return .keepAlive
            case .pong: return .keepAlive
            case .connectionClose: return .close(code: frame.unmaskedData.peekInteger())
            case .binary:
                throw WebSocketViolation(
                    .unacceptableData,
                    "messages must be JSON in text frames, not in binary frames"
                )
            default: throw WebSocketViolation(.protocolError, "unknown kind of frame")
            }
        }
        return nil
    }

    private func nextFrame() throws(WebSocketViolation) -> WebSocketFrame? {
        if self.decodedFrames.isEmpty { try self.decode() }
        return self.decodedFrames.isEmpty ? nil : self.decodedFrames.removeFirst()
    }

    private func decode() throws(WebSocketViolation) {
        guard let context = self.buffers.context, self.buffers.received.readableBytes > 0 else { return }
        let decoder = self.decoder ?? WebSocketFrameDecoder(maxFrameSize: self.messageBytes)
        do {
            // The decoder does not return the frame. When a frame is complete, the decoder passes it to `channelRead`.
            let state = try decoder.decode(context: context, buffer: &self.buffers.received)
            self.decoder = state == .needMoreData ? decoder : nil
        } catch {
            self.buffers.discardAllInput()
            if case NIOWebSocketError.invalidFrameLength = error { throw self.tooLarge }
            throw WebSocketViolation(.protocolError, "a control frame must be complete and have at most 125 bytes")
        }
        // Free the memory, because the connection may now be idle for a long time.
        if self.buffers.received.readableBytes == 0 { self.buffers.received = ByteBuffer() }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.decodedFrames.append(Self.unwrapInboundIn(data))
    }

    /// Adds a frame to the current message. Returns the message if the frame was its last one.
    private func appendToMessage(_ frame: WebSocketFrame) throws(WebSocketViolation) -> ByteBuffer? {
        guard (frame.opcode == .continuation) == (self.partialFrames > 0) else {
            throw WebSocketViolation(.protocolError, "the frames of two messages are mixed")
        }
        if frame.fin, self.partialFrames == 0 { return frame.unmaskedData }
        guard self.partialMessage.readableBytes + frame.length <= self.messageBytes else { throw self.tooLarge }
        guard self.partialFrames < self.framesPerMessage else {
            throw WebSocketViolation(.messageTooLarge, "a message may have at most \(self.framesPerMessage) frames")
        }
        self.partialMessage.writeImmutableBuffer(frame.unmaskedData)
        self.partialFrames = frame.fin ? 0 : self.partialFrames + 1
        return frame.fin ? exchange(&self.partialMessage, with: ByteBuffer()) : nil
    }

    private var tooLarge: WebSocketViolation {
        WebSocketViolation(.messageTooLarge, "a message may have at most \(self.messageBytes) bytes")
    }

    // MARK: Sending

    /// Whether some written messages are still buffered until the next `flush`.
    package var hasUnsentBytes: Bool { self.buffers.unsent.readableBytes > 0 }

    /// Sends a text message, at the latest with the next `flush`.
    package func write(_ message: ByteBuffer) {
        self.write(.text, message)
        // Flush as soon as the buffer is full. The channel then becomes unwritable if the other end reads slowly, which
        // tells the caller to stop writing.
        if self.buffers.unsent.readableBytes >= ConnectionBuffers.writeBytes { self.flush() }
    }

    package func flush() { self.context?.flush() }

    package func sendPing() { self.send(.ping, ByteBuffer()) }

    /// Sends a close frame, and drops all later frames. The reason is shortened to the protocol's limit of 123 bytes.
    package func sendClose(_ code: WebSocketErrorCode, reason: String) {
        var (payload, reason) = (ByteBuffer(), reason)
        while reason.utf8.count > 123 { reason.removeLast() }
        payload.write(webSocketErrorCode: code)
        payload.writeString(reason)
        self.send(.connectionClose, payload)
    }

    private func send(_ opcode: WebSocketOpcode, _ payload: ByteBuffer) {
        self.write(opcode, payload)
        self.flush()
    }

    private func write(_ opcode: WebSocketOpcode, _ payload: ByteBuffer) {
        guard !self.isCloseSent else { return }
        self.isCloseSent = opcode == .connectionClose
        let mask = self.role == .client ? WebSocketMaskingKey.random() : nil
        self.context?.write(
            NIOAny(WebSocketFrame(fin: true, opcode: opcode, maskKey: mask, data: payload)),
            promise: nil
        )
    }
}

/// Buffers received bytes until they are decoded. Also combines small writes, because each would otherwise need its own
/// TLS record.
private final class ConnectionBuffers: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// The largest number of bytes in one write. SwiftNIO SSL keeps a buffer as large as its largest write. With this
    /// limit, the buffer stays within 16 KiB, including the overhead of the encryption.
    static let writeBytes = 16_000

    private(set) var context: ChannelHandlerContext?
    var received = ByteBuffer()
    private(set) var unsent = ByteBuffer()
    private var isDiscarding = false

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !self.isDiscarding else { return }
        self.received.discardReadBytes()
        self.received.writeImmutableBuffer(Self.unwrapInboundIn(data))
    }

    /// Drops the received bytes, and all that arrive later.
    func discardAllInput() { (self.isDiscarding, self.received) = (true, ByteBuffer()) }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        assert(promise == nil, "`WebSocket` writes without promises")
        self.unsent.writeImmutableBuffer(Self.unwrapOutboundIn(data))
    }

    func flush(context: ChannelHandlerContext) {
        while self.unsent.readableBytes > 0,
            let part = self.unsent.readSlice(length: min(self.unsent.readableBytes, Self.writeBytes))
        {
            context.writeAndFlush(NIOAny(part), promise: nil)
        }
        self.unsent = ByteBuffer()
    }
}
