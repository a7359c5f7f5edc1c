package import HoldfastUtilities
package import NIOCore
package import NIOHTTP1
import NIOPosix
package import NIOSSL

/// Sends HTTP/1.1 requests to one server over TLS, and keeps one idle connection for the next request. Thread-safe.
package final class HTTPSClient: Sendable {
    private typealias Response = AsyncThrowingStream<HTTPClientResponsePart, any Error>

    /// Passes the parts of a response to the task that waits for them.
    private final class Reader: ChannelInboundHandler, Sendable {
        typealias InboundIn = HTTPClientResponsePart

        let response = Locked<Response.Continuation?>(nil)
        /// The first error of the connection. The TLS handshake can fail before a task waits for a response.
        private let failure = Locked<(any Error)?>(nil)

        /// Ends the response with the connection's first error, or else with `error`.
        func finish(throwing error: (any Error)?) {
            let cause: (any Error)? = self.failure.withLock { failure in
                failure = failure ?? error
                return failure
            }
            self.response.withLock { $0 }?.finish(throwing: cause)
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            self.response.withLock { $0 }?.yield(Self.unwrapInboundIn(data))
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            self.finish(throwing: error)
            context.close(promise: nil)
        }

        func channelInactive(context: ChannelHandlerContext) { self.finish(throwing: nil) }
    }

    private typealias Connection = (channel: any Channel, reader: Reader)

    package let address: HostAndPort
    private let loop: any EventLoop
    private let makeTLS: @Sendable () throws -> NIOSSLContext
    private let idle = Locked<Connection?>(nil)

    /// - Parameter makeTLS: called for each new connection, so that it can use new certificates.
    package init(
        _ address: HostAndPort,
        on loop: any EventLoop,
        makeTLS: @escaping @Sendable () throws -> NIOSSLContext
    ) {
        (self.address, self.loop, self.makeTLS) = (address, loop, makeTLS)
    }

    deinit { self.idle.withLock { $0 }?.channel.close(promise: nil) }

    /// Sends a request, and returns at the end of its response. There is no time limit, so cancel the task instead.
    ///
    /// - Parameter receive: called with the response's head and each piece of its body.
    package func send(
        _ request: HTTPRequestHead,
        body: [UInt8]?,
        receive: (HTTPResponseHead, ByteBuffer) throws -> Void
    ) async throws -> HTTPResponseHead {
        let known = self.idle.withLock { $0.take() }.flatMap { $0.channel.isActive ? $0 : nil }
        let (channel, reader) = if let known { known } else { try await self.connect() }
        var isReusable = false
        defer {
            let unused = isReusable ? self.idle.withLock { exchange(&$0, with: (channel, reader)) }?.channel : channel
            unused?.close(promise: nil)
        }
        let (parts, continuation) = Response.makeStream()
        reader.response.withLock { $0 = continuation }
        var request = request
        request.headers.add(name: "Host", value: self.address.description)
        if let body { request.headers.add(name: "Content-Length", value: "\(body.count)") }
        channel.write(HTTPClientRequestPart.head(request), promise: nil)
        if let body { channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil) }
        channel.writeAndFlush(HTTPClientRequestPart.end(nil)).whenFailure { reader.finish(throwing: $0) }
        var head: HTTPResponseHead?
        for try await part in parts {
            switch (part, head) {
            case (.head(let received), _): head = received
            case (.body(let bytes), let head?): try receive(head, bytes)
            case (.end, let head?):
                // After an error of the server, another connection may lead to a better one.
                isReusable =
                    head.isKeepAlive && (head.status.code < 300 || [.notFound, .conflict].contains(head.status))
                return head
            case (_, nil): break
            }
        }
        try Task.checkCancellation()
        throw ChannelError.ioOnClosedChannel
    }

    private func connect() async throws -> Connection {
        let (tls, host, loop) = (try self.makeTLS(), self.address.host, self.loop)
        let result = FirstResult<Connection>()
        HostResolver.shared.addresses(of: host, on: loop).flatMap { [port = self.address.port] addresses in
            ClientBootstrap(group: loop).resolver(KnownAddresses(addresses: addresses, loop: loop))
                .channelOption(.tcpOption(.tcp_nodelay), value: 1).connect(host: host, port: port)
        }
        .flatMapThrowing { channel in
            let reader = Reader()
            do {
                let handler = try NIOSSLClientHandler(
                    context: tls,
                    serverHostname: host.isIPAddress ? nil : host.withoutFinalDot
                )
                try channel.pipeline.syncOperations.addHandlers(
                    handler,
                    HTTPRequestEncoder(),
                    ByteToMessageHandler(HTTPResponseDecoder()),
                    reader
                )
            } catch {
                channel.close(promise: nil)
                throw error
            }
            if !result.complete(.success((channel, reader))) { channel.close(promise: nil) }
        }
        .whenFailure { result.complete(.failure($0)) }
        return try await result.valueUnlessCancelled()
    }
}
