import Logging
import NIOCore

/// Receives JSON-RPC requests on a WebSocket and sends the responses. This is the server's end of the connection.
///
/// All state is used only on the channel's event loop, and requests are also handled on this event loop. Any thread can
/// provide a response, by adding it to the queue `ServerConnections.responses`. The event loop empties this queue, and
/// sends the responses of each connection with one flush.
final class RPCSession: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    /// A response that the event loop has not sent yet.
    struct Response: Sendable {
        /// The id of the connection.
        var connection: UInt64
        /// The size of the request in bytes.
        var requestBytes: Int
        /// Whether the request was counted as a wait.
        var isWait = false
        /// Appends the response message. Called on the event loop.
        var write: @Sendable (inout ByteBuffer) -> Void
    }

    /// The largest number of bytes in one write.
    ///
    /// SwiftNIO SSL keeps a buffer for each connection that is as large as the largest write so far. This number of bytes
    /// and their encryption fit into the buffer that it allocates at first, which has 16 KiB.
    private static let writeBytes = 16_000

    private let server: ServerContext
    private let id: UInt64
    private let connections: ServerConnections
    /// Answers the requests. `nil` after the connection was closed.
    private var handler: (any RPCHandler)?
    private var flow: RPCSessionFlow
    private var reader: WebSocketReader
    private var context: ChannelHandlerContext?
    private var lastReceived = NIODeadline.now()
    private var isPingSent = false
    private var unwritableSince: NIODeadline?
    private var closeFrameSentAt: NIODeadline?

    /// Creates the session and the handler that answers its requests.
    ///
    /// - Parameter makeHandler: creates the handler. The handler can call `close` to close the connection. The argument
    ///   of `close` is the reason that the client receives.
    init(
        server: ServerContext,
        id: UInt64,
        eventLoop: any EventLoop,
        makeHandler: (_ close: @escaping @Sendable (String) -> Void) -> any RPCHandler
    ) {
        let limits = server.limits
        self.server = server
        self.id = id
        self.connections = server.connections(on: eventLoop)
        self.flow = RPCSessionFlow(
            maximumRequests: limits.concurrentRequests,
            maximumBytes: 4 * limits.messageBytes
        )
        self.reader = WebSocketReader(
            role: .server,
            limits: .init(
                frameBytes: limits.frameBytes,
                messageBytes: limits.messageBytes,
                framesPerMessage: limits.framesPerMessage
            )
        )
        let session = NIOLoopBound(self, eventLoop: eventLoop)
        self.handler = makeHandler { reason in
            eventLoop.execute { session.value.close(.policyViolation, reason) }
        }
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.connectionClosed() }

    func channelInactive(context: ChannelHandlerContext) {
        self.connectionClosed()
        context.fireChannelInactive()
    }

    private func connectionClosed() {
        guard let context = self.context else { return }
        self.context = nil
        self.server.release(id: self.id, on: context.eventLoop)
        self.handler?.connectionClosed()
        // Release the handler to break a reference cycle. The handler can retain the closure `close`, which retains
        // this session.
        self.handler = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.lastReceived = .now()
        self.isPingSent = false
        self.reader.append(Self.unwrapInboundIn(data))
        var hasMore = true
        while hasMore {
            do throws(WebSocketViolation) {
                hasMore = try self.handleNextEvent()
            } catch {
                self.close(error.code, error.reason)
            }
        }
    }

    /// Handles the next message or control frame. Returns false if more bytes are needed.
    private func handleNextEvent() throws(WebSocketViolation) -> Bool {
        switch try self.reader.next() {
        case .text(let message):
            switch self.flow.received(message) {
            case .handle: self.handle(message)
            case .reject: self.reject(message)
            case .wait, .ignore: break
            }
        case .ping(let payload):
            if !self.flow.isClosing { self.write { $0.writeWebSocketFrame(.pong, payload, mask: nil) } }
        case .pong: break
        case .close(let code):
            if self.flow.close() { self.sendClose(code ?? WebSocketCloseCode.normal.rawValue, "") }
            self.closeChannel()
        case nil: return false
        }
        return true
    }

    func read(context: ChannelHandlerContext) {
        if self.flow.readRequested() { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        self.flow.isWritable = context.channel.isWritable
        self.unwritableSince = self.flow.isWritable ? nil : .now()
        self.continueFlow()
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.server.logger.debug("connection failed", metadata: ["connection": "\(self.id)", "error": "\(error)"])
        context.close(promise: nil)
    }

    // MARK: Requests and responses

    private func handle(_ message: ByteBuffer) {
        guard let handler = self.handler else { return }
        let (connection, responses, size) = (self.id, self.connections.responses, message.readableBytes)
        do throws(RPCMessageError) {
            var execute: ((RPCReply) -> Void)?
            let message = try RPCMessage.parse(message, limits: self.jsonLimits) {
                facade,
                version,
                method,
                parameters in
                execute = handler.readFrequentCall(
                    RPCCallName(facade: facade, version: version, method: method),
                    parameters
                )
                return execute != nil
            }
            guard message.isRequest else {
                return self.close(.protocolError, "expected a request, but the message has neither type nor request")
            }
            let needsWait = execute == nil && handler.isWait(message.request)
            let isWait = needsWait && self.flow.beginWait(bytes: size, limit: self.server.limits.concurrentWaits)
            let reply = RPCReply { [id = message.request.id, spelling = message.spelling] result in
                let write = Self.writer(of: result, id: id, spelling: spelling)
                responses.append(Response(connection: connection, requestBytes: size, isWait: isWait, write: write))
            }
            if needsWait, !isWait { return reply.fail(.tooManyWaits) }
            if let execute { execute(reply) } else { handler.handle(message.request, reply: reply) }
        } catch {
            guard let id = error.id else { return self.close(.invalidMessage, error.description) }
            let write = Self.writer(of: .failure(.notValid(error.description)), id: id, spelling: error.spelling)
            responses.append(Response(connection: connection, requestBytes: size, write: write))
        }
    }

    private static func writer(
        of result: Result<RPCResult, RPCFailure>,
        id: UInt64,
        spelling: RPCSpelling
    ) -> @Sendable (inout ByteBuffer) -> Void {
        if case .success(.writing) = result {
            return { $0.writeMessage(answering: id, with: result, spelling: spelling) }
        }
        // Encode the value now, on the thread that answers the request. Encoding a long list later would block the
        // event loop.
        var message = ByteBuffer()
        message.reserveCapacity(256)
        message.writeMessage(answering: id, with: result, spelling: spelling)
        return { [message] in $0.writeImmutableBuffer(message) }
    }

    /// Answers a request with an error, because the server is stopping.
    private func reject(_ message: ByteBuffer) {
        guard let message = try? RPCMessage.parse(message, limits: self.jsonLimits), message.isRequest else { return }
        self.write { buffer in
            buffer.writeWebSocketFrame(.text, mask: nil) {
                $0.writeMessage(
                    answering: message.request.id,
                    with: .failure(.shuttingDown),
                    spelling: message.spelling
                )
            }
        }
    }

    private var jsonLimits: JSONLimits {
        JSONLimits(maximumBytes: self.server.limits.messageBytes, maximumDepth: self.server.limits.jsonDepth)
    }

    /// Carries out all actions that `flow` returns: handles queued requests, continues to read, or closes the
    /// connection.
    private func continueFlow() {
        while true {
            switch self.flow.next() {
            case .handle(let message): self.handle(message)
            case .read: self.context?.read()
            case .close: self.sendClose(.goingAway, "the API server is stopping")
            case .nothing: return
            }
        }
    }

    private func write(_ body: (inout ByteBuffer) -> Void) {
        guard let context = self.context else { return }
        var buffer = context.channel.allocator.buffer(capacity: 256)
        body(&buffer)
        context.writeAndFlush(Self.wrapOutboundOut(buffer), promise: nil)
    }

    // MARK: Closing

    private func close(_ code: WebSocketCloseCode, _ reason: String) {
        if self.flow.close() { self.sendClose(code, reason) }
    }

    private func sendClose(_ code: WebSocketCloseCode, _ reason: String) { self.sendClose(code.rawValue, reason) }

    /// Sends the close frame. `checkTimeouts` closes the channel if the client does not reply to it.
    private func sendClose(_ code: UInt16, _ reason: String) {
        self.closeFrameSentAt = .now()
        self.write { $0.writeWebSocketClose(code: code, reason: reason, mask: nil) }
        // Read even if reading was stopped, because the client's close frame must be received.
        self.context?.read()
    }
}

extension RPCSession: ServerConnection {
    func send(_ responses: [Response]) {
        guard let context = self.context, !self.flow.isClosing else { return }
        var buffer = context.channel.allocator.buffer(capacity: min(responses.count * 256, Self.writeBytes))
        for response in responses {
            buffer.writeWebSocketFrame(.text, mask: nil, response.write)
            self.flow.answered(bytes: response.requestBytes, isWait: response.isWait)
            if buffer.readableBytes >= Self.writeBytes { self.flush(&buffer, context) }
        }
        self.flush(&buffer, context)
        self.continueFlow()
    }

    /// Sends the bytes in parts and makes the buffer empty.
    private func flush(_ buffer: inout ByteBuffer, _ context: ChannelHandlerContext) {
        while let part = buffer.readSlice(length: min(buffer.readableBytes, Self.writeBytes)), part.readableBytes > 0 {
            context.writeAndFlush(Self.wrapOutboundOut(part), promise: nil)
        }
        buffer = context.channel.allocator.buffer(capacity: 0)
    }

    func checkTimeouts(now: NIODeadline) {
        let limits = self.server.limits
        if let closeFrameSentAt, now - closeFrameSentAt > limits.closeTimeout {
            self.closeChannel()
        } else if let unwritableSince, now - unwritableSince > limits.slowReaderTimeout {
            self.server.logger.debug("closing a slow client", metadata: ["connection": "\(self.id)"])
            self.closeChannel()
        } else if now - self.lastReceived > limits.pingInterval {
            // If the client has not answered the last ping, close the connection. But keep it open while the server
            // does not read from it, because no answer can arrive then.
            if self.isPingSent, !self.flow.isReadPostponed {
                self.closeChannel()
            } else {
                self.isPingSent = true
                self.lastReceived = now
                self.write { $0.writeWebSocketFrame(.ping, ByteBuffer(), mask: nil) }
            }
        }
    }

    func drain() {
        for message in self.flow.drain() { self.reject(message) }
        self.continueFlow()
    }

    func abort() { self.close(.goingAway, "the API server is stopping") }

    func closeChannel() { self.context?.close(promise: nil) }
}
