import Glibc
import HoldfastRPC
import HoldfastWire
package import Logging
package import NIOCore
import NIOHTTP1
import NIOPosix
package import NIOSSL

/// A TLS server on one port for JSON-RPC over WebSockets, plain HTTP requests, and upgrades to other protocols.
/// Thread-safe.
///
/// The server manages all HTTP connections and WebSockets, and closes them in `close`. It does not manage or close
/// connections that were upgraded to another protocol (`RouteDecision.detach`).
package final class HTTPServer: Sendable {
    private let context: ServerContext
    private let listener: any Channel
    private let timeoutChecks: [RepeatedTask]
    /// The address that the server listens on. If `bind` was called with port 0, this address contains the port that
    /// the system has chosen.
    package let localAddress: SocketAddress

    private init(context: ServerContext, listener: any Channel, localAddress: SocketAddress) {
        self.context = context
        self.listener = listener
        self.localAddress = localAddress
        let interval = context.limits.checkInterval
        self.timeoutChecks = context.loops.map { eventLoop, connections in
            eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in
                connections.value.checkTimeouts()
                guard eventLoop === listener.eventLoop, let address = context.anonymous.closeExcess(now: .now()).first
                else { return }
                context.warn(
                    "address",
                    "closed connections from \(address), because too many of them have not logged in"
                )
            }
        }
    }

    /// Starts a server that listens on `host` and `port`. Port 0 means any free port.
    ///
    /// - Parameters:
    ///   - socket: a listening socket to use instead of `host` and `port`. It stays open when the server closes.
    ///   - tls: returns the TLS context for a new connection. It is called for each connection, so that new connections
    ///     use a renewed certificate while existing ones stay open. It runs on the connection's event loop and must not
    ///     block.
    ///   - router: chooses the response to each request.
    /// - Throws: `HTTPServerError`.
    package static func bind(
        host: String,
        port: Int,
        socket: Int32? = nil,
        group: any EventLoopGroup,
        tls: @escaping @Sendable () -> NIOSSLContext,
        limits: HTTPServerLimits = .init(),
        logger: Logger,
        router: @escaping HTTPRouter
    ) async throws -> HTTPServer {
        var loops: [(eventLoop: any EventLoop, connections: NIOLoopBound<ServerConnections>)] = []
        for eventLoop in group.makeIterator() {
            let connections = eventLoop.submit {
                NIOLoopBound(ServerConnections(eventLoop: eventLoop), eventLoop: eventLoop)
            }
            loops.append((eventLoop, try await connections.get()))
        }
        let context = ServerContext(limits: limits, router: router, logger: logger, loops: loops)
        let waterMark = ChannelOptions.Types.WriteBufferWaterMark(
            low: limits.writeBufferLow,
            high: limits.writeBufferHigh
        )
        do {
            var bootstrap = ServerBootstrap(group: group)
                .pausingAfterFailedAccepts(logger: logger)
                .serverChannelOption(.backlog, value: 1_024)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                .childChannelOption(.writeBufferWaterMark, value: waterMark)
                .childChannelOption(.recvAllocator, value: Self.receiveBuffers)
                // Read only once per wake-up. With several reads in a row, SwiftNIO SSL would allocate and keep a
                // larger buffer for the decrypted bytes.
                .childChannelOption(.maxMessagesPerRead, value: 1)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try Self.configure(channel, tls: tls(), context: context)
                    }
                }
            var address =
                socket == nil
                ? try await HostResolver.shared.addresses(of: host, on: group.any(), takesTurn: false).get().first : nil
            // If the host name resolves to 127.0.1.1, listen on all interfaces instead. Debian resolves a machine's own
            // name to this loopback address, which other hosts cannot reach. Those hosts resolve the same name to one
            // of the machine's real addresses.
            if address == "127.0.1.1", address != host { address = "0.0.0.0" }
            if address == "::", Self.hasIPv6 {
                bootstrap = bootstrap.serverChannelOption(
                    ChannelOptions.Types.SocketOption(level: .ipv6, name: .ipv6_v6only),
                    value: 0
                )
            } else if address == "::" {
                address = "0.0.0.0"
            }
            let copy = socket.map { fcntl($0, F_DUPFD_CLOEXEC, 0) }
            if copy == -1 { throw IOError(errnoCode: errno, reason: "cannot copy the socket") }
            let listener = try await
                (copy.map { bootstrap.withBoundSocket($0) }
                ?? bootstrap.bind(to: SocketAddress(listeningOn: address ?? host, port: port))).get()
            guard let localAddress = listener.localAddress else { throw ChannelError.alreadyClosed }
            return HTTPServer(context: context, listener: listener, localAddress: localAddress)
        } catch {
            throw HTTPServerError(binding: host, port: port, cause: error)
        }
    }

    private static var hasIPv6: Bool {
        let probe = Glibc.socket(AF_INET6, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        return probe >= 0 ? Glibc.close(probe) == 0 : errno != EAFNOSUPPORT
    }

    /// Limits the receive buffer of each connection to 16 KiB. A connection keeps its buffer, and SwiftNIO's default
    /// would grow to 64 KiB after one large request.
    static let receiveBuffers = AdaptiveRecvByteBufferAllocator(minimum: 1_024, initial: 2_048, maximum: 16_384)

    /// Serves one channel without TLS, for fuzzing. Call this on the channel's event loop.
    package static func serve(
        _ channel: any Channel,
        limits: HTTPServerLimits,
        logger: Logger,
        router: @escaping HTTPRouter
    ) throws {
        let loop = channel.eventLoop
        let connections = NIOLoopBound(ServerConnections(eventLoop: loop), eventLoop: loop)
        let context = ServerContext(limits: limits, router: router, logger: logger, loops: [(loop, connections)])
        try self.configure(channel, tls: nil, context: context)
    }

    private static func configure(_ channel: any Channel, tls: NIOSSLContext?, context: ServerContext) throws {
        let limiter = ConnectionLimiter(
            server: context,
            id: context.admit(),
            address: channel.remoteAddress?.ipAddress ?? ""
        )
        try channel.pipeline.syncOperations.addHandler(limiter)
        if let tls { try channel.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: tls)) }
        let headBytes = context.limits.requestHeadBytes
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderFieldSize = headBytes
        limits.maxHeaderListSize = headBytes
        let decoder = HTTPRequestDecoder(leftOverBytesStrategy: .forwardBytes, limitConfiguration: limits)
        let splitter = InputSplitter()
        let codec = HTTPCodec(
            encoder: HTTPResponseEncoder(),
            decoder: ByteToMessageHandler(decoder, maximumBufferSize: max(2 * headBytes, 1 << 15)),
            splitter: splitter
        )
        let handler = HTTPConnectionHandler(server: context, limiter: limiter, codec: codec)
        try channel.pipeline.syncOperations.addHandlers([codec.encoder, splitter, codec.decoder, handler])
    }

    /// The number of HTTP connections and WebSockets, including connections in the TLS handshake.
    package var connectionCount: Int { self.context.connectionCount }

    var loggedInCount: Int { self.context.loggedInCount }

    /// Waits until the listening socket is closed for any reason, or until the task is cancelled. Connections may still
    /// be open.
    package func listenerClosed() async {
        let (closing, continuation) = AsyncStream.makeStream(of: Never.self)
        self.listener.closeFuture.whenComplete { _ in continuation.finish() }
        for await _ in closing {}
    }

    /// Closes the listening socket. Connections stay open.
    package func stopAccepting() async {
        // This fails only if the socket is already closed.
        try? await self.listener.close().get()
    }

    /// Stops the server. New connections and requests are rejected. Each connection is closed when its current requests
    /// are answered. After the time `grace`, the remaining connections are closed without waiting for responses.
    /// Returns when all connections are closed, or at the latest a few seconds after `grace` has passed. May be called
    /// more than once.
    package func close(grace: Duration) async {
        await self.stopAccepting()
        let deadline = NIODeadline.now() + TimeAmount(grace)
        let closeTimeout = self.context.limits.closeTimeout
        let closed = self.context.loops.map { eventLoop, connections in
            eventLoop.flatSubmit { connections.value.close(deadline: deadline, closeTimeout: closeTimeout) }
        }
        // This fails only if the event loop has been shut down.
        for future in closed { try? await future.get() }
        for check in self.timeoutChecks { check.cancel() }
    }
}
