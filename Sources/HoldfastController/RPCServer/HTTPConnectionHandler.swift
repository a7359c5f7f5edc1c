import DequeModule
import HoldfastRPC
import Logging
import NIOCore
import NIOHTTP1
import NIOSSL
import NIOWebSocket

/// Serves HTTP on a new connection, until the connection is closed or upgraded to another protocol, such as WebSocket.
/// All state is used only on the channel's event loop.
///
/// A request is handled only when the response to the previous one has been sent. So a client that does not read its
/// responses causes neither work nor further responses.
final class HTTPConnectionHandler: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Never
    typealias OutboundOut = HTTPServerResponsePart

    private enum State {
        case idle
        /// `RPCHandler.respond` has not returned its response yet.
        case handling
        case sending
        /// The connection was upgraded. The handlers of the new protocol receive everything that arrives.
        case upgraded
        /// The last response has been written.
        case closing
    }

    private enum Received {
        case request(HTTPRequestHead, body: ByteBuffer)
        /// An invalid request was received. The value is the error response to send.
        case invalid(HTTPResponse)
    }

    /// The maximum number of requests that wait for their response. When a client reaches it, the server answers the
    /// queued requests, ignores further ones, and closes the connection.
    private static let queueLimit = 32

    private let server: ServerContext
    private let limiter: ConnectionLimiter
    private let codec: HTTPCodec
    private var state = State.idle
    private var incomplete: (head: HTTPRequestHead, body: ByteBuffer)?
    /// Whether the client waits for status 100 before it sends the body of `incomplete`.
    private var owesContinue = false
    private var queue = Deque<Received>()
    private var acceptsRequests = true {
        didSet { self.codec.splitter?.isDropping = !self.acceptsRequests }
    }
    private var handler: (any RPCHandler)?
    private var context: ChannelHandlerContext?
    /// The time at which the server closes this connection if the client stays idle or does not read its response.
    /// Nil until the first request.
    private var deadline: NIODeadline?
    private let opened = NIODeadline.now()
    private var isReadPostponed = false

    init(server: ServerContext, limiter: ConnectionLimiter, codec: HTTPCodec) {
        self.server = server
        self.limiter = limiter
        self.codec = codec
    }

    private var id: UInt64 { self.limiter.id }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        self.server.connections(on: context.eventLoop).insert(self, id: self.id)
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.connectionEnded() }

    func channelActive(context: ChannelHandlerContext) {
        if self.server.connections(on: context.eventLoop).isDraining { self.drain() }
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.connectionEnded()
        context.fireChannelInactive()
    }

    private func connectionEnded() {
        guard let context = self.context.take() else { return }
        self.handler.take()?.connectionClosed()
        // Remove the connection from the server, unless it was upgraded. After an upgrade, `RPCSession` removes a
        // WebSocket connection, and the method `upgrade` removes connections with any other protocol.
        if self.state != .upgraded { self.server.release(id: self.id, on: context.eventLoop) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.acceptsRequests else { return }
        switch Self.unwrapInboundIn(data) {
        case .head(let head):
            self.incomplete = (head, ByteBuffer())
            self.owesContinue = head.expectsContinue
            guard self.owesContinue else { return }
            self.checkBodySize(head.headers.first(name: "content-length").map { Int($0) ?? .max } ?? 0)
            self.handleNext()
        case .body(let part):
            self.incomplete?.body.writeImmutableBuffer(part)
            self.checkBodySize(self.incomplete?.body.readableBytes ?? 0)
        case .end:
            guard let (head, body) = self.incomplete.take() else { return }
            self.queue.append(.request(head, body: body))
            if self.queue.count == Self.queueLimit { self.acceptsRequests = false }
            self.handleNext()
        }
    }

    private func checkBodySize(_ bytes: Int) {
        let limit = self.server.limits.requestBodyBytes
        guard bytes > limit else { return }
        self.reject(HTTPResponse(.payloadTooLarge, "a request body may have at most \(limit) bytes"))
    }

    func read(context: ChannelHandlerContext) {
        if self.queue.isEmpty { context.read() } else { self.isReadPostponed = true }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ConnectionLimiter.Resumed { self.handleNext() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case _ where self.state == .upgraded: context.fireErrorCaught(error)
        case HTTPParserError.headerOverflow, is ByteToMessageDecoderError:
            self.reject(HTTPResponse(.requestHeaderFieldsTooLarge, "address and headers of the request are too large"))
        case is HTTPParserError: self.reject(HTTPResponse(.badRequest, "not a valid HTTP request"))
        case NIOSSLError.handshakeFailed(let cause)
        where ["CERTIFICATE", "UNKNOWN_CA"].contains(where: "\(cause)".contains):
            self.server.warn(
                "certificate",
                """
                a certificate was rejected in the TLS handshake with \(self.limiter.address): check the clocks of both hosts, and \
                that they trust the same CA. A client with an account token must send no certificate of its own
                """
            )
            context.close(promise: nil)
        default:
            self.server.logger.debug("connection failed", metadata: ["connection": "\(self.id)", "error": "\(error)"])
            context.close(promise: nil)
        }
    }

    // MARK: Responses

    private func reject(_ response: HTTPResponse) {
        guard self.acceptsRequests else { return }
        self.acceptsRequests = false
        self.incomplete = nil
        self.queue.append(.invalid(response))
        self.handleNext()
    }

    private func handleNext() {
        guard let context = self.context, self.state == .idle, !self.limiter.isPaused else { return }
        guard let next = self.queue.popFirst() else { return self.askForBody(context) }
        if self.queue.isEmpty, exchange(&self.isReadPostponed, with: false) { context.read() }
        self.limiter.charge(ClientBudget.requestBytes)
        switch next {
        case .request(let head, let body): self.respond(to: head, body: body, context: context)
        case .invalid(let response): self.write(response, to: nil)
        }
    }

    /// Sends status 100 if the client waits for it. Call this only when all earlier requests are answered.
    private func askForBody(_ context: ChannelHandlerContext) {
        guard self.incomplete != nil, exchange(&self.owesContinue, with: false) else { return }
        let head = HTTPResponseHead(version: .http1_1, status: .continue)
        context.writeAndFlush(Self.wrapOutboundOut(.head(head)), promise: nil)
    }

    private func respond(to head: HTTPRequestHead, body: ByteBuffer, context: ChannelHandlerContext) {
        guard !self.server.connections(on: context.eventLoop).isDraining else {
            return self.write(HTTPResponse(.serviceUnavailable, "apiserver shutdown in progress"), to: head)
        }
        // This call throws if the connection has no TLS handler.
        let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate()
        var request = HTTPRequest(path: head.path, peerCertificate: certificate)
        request.hasQuery = head.uri.dropLast().contains("?")
        (request.method, request.headers, request.body) = (head.method, head.headers, body)
        // The HTTP decoder stops after a request for an upgrade. So the connection cannot be used for another request.
        let isReusable = head.isKeepAlive && !head.headers.contains(name: "upgrade")
        let limit = self.server.limits.connections
        switch self.server.router(request) {
        case .rpc where self.handler != nil, .detach where self.handler != nil:
            self.write(HTTPResponse(.badRequest, "use a new connection for an upgrade"), to: head)
        case .detach(let protocolName, let attach):
            self.upgrade(head, certificate, to: protocolName, context: context, attach: attach)
        case .respond(let response): self.write(response, to: head, keepAlive: isReusable)
        case .respondLater(let makeResponse):
            self.state = .handling
            makeResponse(context.eventLoop).hop(to: context.eventLoop).assumeIsolated().whenSuccess {
                self.write($0, to: head, keepAlive: isReusable)
            }
        // If there are too many connections, reject clients that have not logged in yet. Still accept other
        // controllers. They are recognized by their TLS certificate, because ordinary clients have none.
        case _ where self.server.loggedInCount >= limit && !self.limiter.isLoggedIn && certificate == nil:
            self.server.warn(
                "connections",
                "rejecting clients, because \(limit) are connected: raise \"limits.connections\" or the limit of open files"
            )
            let text = "too many connections: try another controller, or try again later"
            self.write(HTTPResponse(.serviceUnavailable, text, headers: ["retry-after": "5"]), to: head)
        case .http(let makeHandler):
            let (connection, eventLoop) = (NIOLoopBound(self, eventLoop: context.eventLoop), context.eventLoop)
            let handler =
                self.handler
                ?? makeHandler(
                    self.info(certificate, on: eventLoop) { _ in
                        eventLoop.execute { connection.value.closeAfterResponse() }
                    }
                )
            self.handler = handler
            self.state = .handling
            self.deadline = .distantFuture
            handler.respond(to: request) { response in
                eventLoop.execute { connection.value.write(response, to: head, keepAlive: isReusable) }
            }
        case .rpc(let makeHandler):
            self.upgradeToWebSocket(head, certificate, context: context, makeHandler: makeHandler)
        }
    }

    private func info(
        _ certificate: NIOSSLCertificate?,
        on eventLoop: any EventLoop,
        close: @escaping @Sendable (String) -> Void
    )
        -> RPCConnectionInfo
    {
        let limiter = NIOLoopBound(self.limiter, eventLoop: eventLoop)
        return RPCConnectionInfo(
            id: self.id,
            address: self.limiter.address,
            peerCertificate: certificate,
            eventLoop: eventLoop,
            close: close,
            logIn: { limiter.value.logIn(group: $0) }
        )
    }

    private func write(_ response: HTTPResponse, to request: HTTPRequestHead?, keepAlive: Bool = false) {
        guard let context = self.context else { return }
        let keepAlive =
            keepAlive && (self.acceptsRequests || !self.queue.isEmpty) && !response.headers.contains(name: "connection")
            && !self.server.connections(on: context.eventLoop).isDraining
        var headers = response.headers
        headers.replaceOrAdd(name: "content-type", value: response.contentType)
        headers.replaceOrAdd(name: "content-length", value: String(response.body.readableBytes))
        if !keepAlive { headers.replaceOrAdd(name: "connection", value: "close") }
        // Without this header, a client of HTTP/1.0 waits until the connection is closed.
        if keepAlive, request?.version == .http1_0 { headers.add(name: "connection", value: "keep-alive") }
        self.state = keepAlive ? .sending : .closing
        self.deadline = .now() + self.server.limits.slowReaderTimeout
        self.limiter.charge(response.body.readableBytes)
        let head = HTTPResponseHead(version: .http1_1, status: response.status, headers: headers)
        context.write(Self.wrapOutboundOut(.head(head)), promise: nil)
        if request?.method != .HEAD, response.body.readableBytes > 0 {
            context.write(Self.wrapOutboundOut(.body(.byteBuffer(response.body))), promise: nil)
        }
        context.writeAndFlush(Self.wrapOutboundOut(.end(nil))).assumeIsolated().whenComplete { _ in
            guard self.state == .sending else { return self.closeAfterSending() }
            self.state = .idle
            self.deadline = .now() + self.server.limits.keepAliveTimeout
            self.handleNext()
        }
    }

    /// Ignores all further requests, and closes the connection when the current response has been sent.
    private func closeAfterResponse() {
        self.acceptsRequests = false
        self.queue = []
        switch self.state {
        case .idle: self.closeAfterSending()
        case .sending: self.state = .closing
        case .handling, .upgraded, .closing: break
        }
    }

    private func closeAfterSending() {
        self.state = .closing
        self.queue = []
        self.acceptsRequests = false
        // Resume reading before closing. The TLS handler closes the channel only when it has read the client's reply to
        // its shutdown message.
        self.context?.read()
        self.context?.close(promise: nil)
    }

    // MARK: Upgrades

    /// Creates the headers of the response to an upgrade request. This object does not perform the upgrade itself, so
    /// its closures do nothing.
    private static let webSocketUpgrader = NIOWebSocketServerUpgrader(
        shouldUpgrade: { channel, _ in channel.eventLoop.makeSucceededFuture([:]) },
        upgradePipelineHandler: { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
    )

    private func upgradeToWebSocket(
        _ request: HTTPRequestHead,
        _ certificate: NIOSSLCertificate?,
        context: ChannelHandlerContext,
        makeHandler: @escaping @Sendable (RPCConnectionInfo) -> any RPCHandler
    ) {
        guard request.method == .GET, request.asksForUpgrade(to: "websocket") else {
            let text = "this path requires an upgrade to a WebSocket"
            let response = HTTPResponse(.upgradeRequired, text, headers: ["upgrade": "websocket"])
            return self.write(response, to: request)
        }
        // This future is already complete, so the closure below runs immediately.
        Self.webSocketUpgrader
            .buildUpgradeResponse(channel: context.channel, upgradeRequest: request, initialResponseHeaders: [:])
            .assumeIsolated()
            .whenComplete { result in
                guard case .success(let headers) = result else {
                    let text = "the WebSocket handshake needs version 13 and a key"
                    let response = HTTPResponse(.badRequest, text, headers: ["sec-websocket-version": "13"])
                    return self.write(response, to: request)
                }
                self.switchProtocol(headers, context: context) { channel in
                    let session = RPCSession(server: self.server, limiter: self.limiter, eventLoop: channel.eventLoop) {
                        close in
                        makeHandler(self.info(certificate, on: channel.eventLoop, close: close))
                    }
                    let connections = self.server.connections(on: channel.eventLoop)
                    connections.insert(session, id: self.id)
                    return channel.eventLoop.makeCompletedFuture {
                        try session.socket.install(on: channel, owner: session)
                    }
                }
            }
    }

    private func upgrade(
        _ request: HTTPRequestHead,
        _ certificate: NIOSSLCertificate?,
        to protocolName: String,
        context: ChannelHandlerContext,
        attach: @escaping @Sendable (any Channel, NIOSSLCertificate) -> EventLoopFuture<Void>
    ) {
        guard let certificate else {
            let text = "only for controllers: connect with a controller's certificate"
            return self.write(HTTPResponse(.forbidden, text), to: request)
        }
        guard request.asksForUpgrade(to: protocolName) else {
            let text = "this path requires an upgrade to \(protocolName)"
            let response = HTTPResponse(.upgradeRequired, text, headers: ["upgrade": protocolName])
            return self.write(response, to: request)
        }
        self.switchProtocol(["upgrade": protocolName, "connection": "upgrade"], context: context) { channel in
            self.limiter.logIn(group: nil)
            self.server.release(id: self.id, on: channel.eventLoop)
            return attach(channel, certificate)
        }
    }

    /// Sends status 101 with `headers`, and replaces the HTTP handlers by the handlers that `configure` adds.
    private func switchProtocol(
        _ headers: HTTPHeaders,
        context: ChannelHandlerContext,
        configure: @escaping (any Channel) -> EventLoopFuture<Void>
    ) {
        let head = HTTPResponseHead(version: .http1_1, status: .switchingProtocols, headers: headers)
        context.write(Self.wrapOutboundOut(.head(head)), promise: nil)
        context.writeAndFlush(Self.wrapOutboundOut(.end(nil)), promise: nil)
        self.state = .upgraded
        let channel = context.channel
        self.codec.replace(context: context) { channel in
            // The client may have disconnected while the HTTP handlers were removed.
            channel.isActive ? configure(channel) : channel.eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel)
        }.whenFailure { [server, id] error in
            server.logger.debug("upgrade failed", metadata: ["error": "\(error)"])
            server.release(id: id, on: channel.eventLoop)
            channel.close(promise: nil)
        }
    }
}

extension HTTPConnectionHandler: ServerConnection {
    func checkTimeouts(now: NIODeadline) {
        // Count the time limit for the first request from the start of the TLS handshake, if that has begun. The rate
        // limit can pause a connection before its handshake, and this pause must not count against the client.
        let firstDeadline = (self.limiter.handshakeStart ?? self.opened) + self.server.limits.firstRequestTimeout
        if now > self.deadline ?? firstDeadline { self.closeChannel() }
    }

    func drain() {
        // Close the connection only if it is idle. A request that has already begun is answered with status 503.
        if self.incomplete == nil, self.queue.isEmpty { self.closeAfterResponse() }
    }

    func abort() { self.closeChannel() }

    func closeChannel() { self.limiter.disconnect() }
}

extension HTTPRequestHead {
    /// The path without the query. Proxies can send a whole URL; see RFC 9112, section 3.2.2.
    fileprivate var path: String {
        let target = self.uri.prefix { $0 != "?" }
        guard !target.hasPrefix("/"), let separator = target.firstRange(of: "://") else { return String(target) }
        let path = target[separator.upperBound...].drop { $0 != "/" }
        return path.isEmpty ? "/" : String(path)
    }

    /// Whether the client waits for status 100. RFC 9110, section 10.1.1, says to ignore this in HTTP/1.0.
    fileprivate var expectsContinue: Bool {
        self.version == .http1_1 && self.headers[canonicalForm: "expect"].contains { $0.lowercased() == "100-continue" }
    }

    /// Whether the request asks for an upgrade to this protocol. The header `upgrade` must contain the protocol, and
    /// the header `connection` must contain the word `upgrade`.
    fileprivate func asksForUpgrade(to protocolName: String) -> Bool {
        self.headers[canonicalForm: "upgrade"].contains { $0.lowercased() == protocolName.lowercased() }
            && self.headers[canonicalForm: "connection"].contains { $0.lowercased() == "upgrade" }
    }
}
