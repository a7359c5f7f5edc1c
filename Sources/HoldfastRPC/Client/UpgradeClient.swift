import HoldfastUtilities
import HoldfastWire
package import NIOCore
import NIOHTTP1
import NIOPosix
package import NIOSSL
import NIOWebSocket

/// Connects to a controller over TLS and upgrades the connection from HTTP to another protocol.
package enum UpgradeClient {
    /// Connects to `host` and sends an HTTP upgrade request for `path`.
    ///
    /// The returned future succeeds when the channel uses the new protocol. The channel then has no HTTP handlers any
    /// more. If the future fails, its error is an `RPCConnectError`.
    ///
    /// - Parameters:
    ///   - ipAddresses: the addresses of `host`. By default, they are looked up.
    ///   - protocolName: the new protocol, as in the HTTP header `upgrade`. For `websocket`, the new handlers receive
    ///     the bytes of WebSocket frames, which they can read with `WebSocket`.
    ///   - serverName: the name that the server's certificate must contain. With `nil`, the certificate must contain
    ///     the server's IP address. `tls` can switch off this check.
    ///   - timeout: the time limit for connecting, the TLS handshake and the upgrade together. It begins after the
    ///     look-up in DNS.
    ///   - configure: adds the new protocol's handlers to the channel. It runs on the event loop and must add them
    ///     before it returns. If the future that it returns fails, the connection is closed.
    package static func connect(
        host: String,
        port: Int,
        ipAddresses: [String]? = nil,
        path: String,
        protocolName: String,
        headers: [(String, String)] = [],
        tls: NIOSSLContext,
        serverName: String? = "juju-apiserver",
        group: any EventLoopGroup,
        timeout: Duration = .seconds(10),
        configure: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        let address = HostAndPort(host: host, port: port).description
        var head = HTTPRequestHead(version: .http1_1, method: .GET, uri: path)
        head.headers = ["host": address, "connection": "upgrade", "upgrade": protocolName]
        head.headers.add(contentsOf: headers)
        var webSocket: NIOWebSocketClientUpgrader?
        if protocolName == "websocket" {
            // Use this upgrader only to create and check the headers of the WebSocket handshake. Its closure is never
            // called.
            let upgrader = NIOWebSocketClientUpgrader { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
            upgrader.addCustom(upgradeRequestHeaders: &head.headers)
            webSocket = upgrader
        }
        let eventLoop = group.next()
        let promise = eventLoop.makePromise(of: (any Channel).self)
        let limit = TimeAmount(timeout)
        let lookup =
            ipAddresses.map(eventLoop.makeSucceededFuture) ?? HostResolver.shared.addresses(of: host, on: eventLoop)
        lookup.flatMap {
            [head, webSocket] addresses -> EventLoopFuture<any Channel> in
            let deadline = NIODeadline.now() + limit
            return ClientBootstrap(group: eventLoop)
                .resolver(KnownAddresses(addresses: addresses, loop: eventLoop))
                .connectTimeout(limit)
                .channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        var limits = NIOHTTPDecoderLimitConfiguration()
                        limits.maxHeaderListSize = 16 * 1024
                        let decoder = HTTPResponseDecoder(
                            leftOverBytesStrategy: .forwardBytes,
                            limitConfiguration: limits
                        )
                        let codec = HTTPCodec(encoder: HTTPRequestEncoder(), decoder: ByteToMessageHandler(decoder))
                        try channel.pipeline.syncOperations.addHandlers([
                            NIOSSLClientHandler(context: tls, serverHostname: serverName?.withoutFinalDot),
                            codec.encoder, codec.decoder,
                            UpgradeClientHandler(
                                address: address,
                                requiredName: serverName == host ? host.withoutFinalDot : nil,
                                request: head,
                                webSocket: webSocket,
                                deadline: deadline,
                                codec: codec,
                                configure: configure,
                                promise: promise
                            ),
                        ])
                    }
                }
                .connect(host: host, port: port)
        }
        .whenFailure { promise.fail(RPCConnectError(connecting: address, cause: $0)) }
        return promise.futureResult
    }
}

/// Sends an HTTP upgrade request. If the server accepts it, replaces the HTTP handlers of the channel with those of the
/// new protocol.
final class UpgradeClientHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private enum State {
        case waiting
        /// The server refused the upgrade. The buffer contains the start of the response's body, for the error message.
        case refused(HTTPResponseHead, ByteBuffer)
        case accepted
        /// The connection was upgraded. The handlers of the new protocol receive everything that arrives.
        case upgraded
        case failed
    }

    private let address: String
    /// The DNS name that the server's certificate must contain. A matching IP address in the certificate is not enough.
    /// Nil skips this check.
    private let requiredName: String?
    private let request: HTTPRequestHead
    private let webSocket: NIOWebSocketClientUpgrader?
    private let deadline: NIODeadline
    private let codec: HTTPCodec
    private let configure: @Sendable (any Channel) -> EventLoopFuture<Void>
    private let promise: EventLoopPromise<any Channel>
    private var state = State.waiting
    private var timeout: Scheduled<Void>?

    init(
        address: String,
        requiredName: String? = nil,
        request: HTTPRequestHead,
        webSocket: NIOWebSocketClientUpgrader?,
        deadline: NIODeadline,
        codec: HTTPCodec,
        configure: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>,
        promise: EventLoopPromise<any Channel>
    ) {
        self.address = address
        self.requiredName = requiredName
        self.request = request
        self.webSocket = webSocket
        self.deadline = deadline
        self.codec = codec
        self.configure = configure
        self.promise = promise
    }

    func channelActive(context: ChannelHandlerContext) {
        self.timeout = context.eventLoop.assumeIsolated().scheduleTask(deadline: self.deadline) {
            self.fail(.timedOut, "no response within the time limit", context: context)
        }
        // The TLS handler keeps this request until the handshake is complete, and then sends it.
        context.write(Self.wrapOutboundOut(.head(self.request)), promise: nil)
        context.writeAndFlush(Self.wrapOutboundOut(.end(nil)), promise: nil)
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.fail(.protocolViolation, "it closed the connection without a response", context: context)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.fail(RPCConnectError(connecting: self.address, cause: error), context: context)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch (Self.unwrapInboundIn(data), self.state) {
        case (.head(let head), .waiting): self.received(head, context: context)
        case (.body(let bytes), .refused(let head, var body)):
            if body.readableBytes < 1_024 { body.writeImmutableBuffer(bytes) }
            self.state = .refused(head, body)
        case (.end, .refused(let head, let body)):
            let text = String(decoding: body.readableBytesView.prefix(1_024), as: UTF8.self)
            let line = text.prefix { !$0.isNewline }
            var error = RPCConnectError(
                .refused(head.status),
                "\(self.address): it answered \(head.status.code): \(line)"
            )
            error.headers = head.headers
            self.fail(error, context: context)
        case (.end, .accepted): self.upgrade(context)
        default: break
        }
    }

    private func received(_ head: HTTPResponseHead, context: ChannelHandlerContext) {
        if let name = self.requiredName {
            do { try context.pipeline.syncOperations.nioSSL_peerCertificate()?.requireDNSName(name) } catch {
                return self.errorCaught(context: context, error: error)
            }
        }
        guard head.status == .switchingProtocols else {
            self.state = .refused(head, ByteBuffer())
            return
        }
        let requested = self.request.headers.first(name: "upgrade")?.lowercased()
        let isRequested = head.headers[canonicalForm: "upgrade"].contains { $0.lowercased() == requested }
        guard isRequested, self.webSocket?.shouldAllowUpgrade(upgradeResponse: head) ?? true else {
            self.fail(.protocolViolation, "it upgraded to another protocol than requested", context: context)
            return
        }
        self.state = .accepted
    }

    private func upgrade(_ context: ChannelHandlerContext) {
        self.state = .upgraded
        self.codec.replace(context: context, configure: self.configure).assumeIsolated().whenComplete { result in
            self.timeout?.cancel()
            switch result {
            case .success: self.promise.succeed(context.channel)
            case .failure(let error):
                self.promise.fail(RPCConnectError(connecting: self.address, cause: error))
                context.channel.close(promise: nil)
            }
        }
    }

    private func fail(_ code: RPCConnectError.Code, _ problem: String, context: ChannelHandlerContext) {
        self.fail(RPCConnectError(code, "\(self.address): \(problem)"), context: context)
    }

    private func fail(_ error: RPCConnectError, context: ChannelHandlerContext) {
        if case .failed = self.state { return }
        self.state = .failed
        self.timeout?.cancel()
        self.promise.fail(error)
        context.close(promise: nil)
    }
}
