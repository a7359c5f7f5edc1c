import HoldfastTestSupport
import HoldfastWire
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import NIOWebSocket

@testable import HoldfastController
@testable import HoldfastRPC

/// A server on a free port of the loopback interface, and clients for it.
struct ServerFixture {
    let server: HTTPServer
    let port: Int
    static let group = MultiThreadedEventLoopGroup.singleton

    /// Starts a server that uses `router`, runs `body`, and closes the server.
    static func with(
        limits: HTTPServerLimits = .init(),
        router: @escaping HTTPRouter = Self.echo(),
        _ body: (ServerFixture) async throws -> Void
    ) async throws {
        let tls = try Self.serverTLS()
        try await Self.with(tls: { tls }, limits: limits, router: router, body)
    }

    /// Starts a server that calls `tls` for each new connection to get the current TLS context, runs `body`, and closes
    /// the server.
    static func with(
        tls: @escaping @Sendable () -> NIOSSLContext,
        limits: HTTPServerLimits = .init(),
        router: @escaping HTTPRouter = Self.echo(),
        _ body: (ServerFixture) async throws -> Void
    ) async throws {
        let server = try await HTTPServer.bind(
            host: "127.0.0.1",
            port: 0,
            group: Self.group,
            tls: tls,
            limits: limits,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
            router: router
        )
        let fixture = ServerFixture(server: server, port: server.localAddress.port ?? 0)
        do {
            try await body(fixture)
        } catch {
            await server.close(grace: .zero)
            throw error
        }
        await server.close(grace: .zero)
    }

    static func serverTLS(minimum: TLSVersion = .tlsv12) throws -> NIOSSLContext {
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [
                .certificate(try NIOSSLCertificate(bytes: Array(TestCertificates.controller.utf8), format: .pem))
            ],
            privateKey: .privateKey(
                try NIOSSLPrivateKey(bytes: Array(TestCertificates.controllerKey.utf8), format: .pem)
            )
        )
        configuration.trustRoots = .certificates([
            try NIOSSLCertificate(bytes: Array(TestCertificates.authority.utf8), format: .pem)
        ])
        configuration.certificateVerification = .optionalVerification
        configuration.minimumTLSVersion = minimum
        return try NIOSSLContext(configuration: configuration)
    }

    static func clientTLS(
        authority: String = TestCertificates.authority,
        asPeer: Bool = false,
        maximum: TLSVersion? = nil
    ) throws -> NIOSSLContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.maximumTLSVersion = maximum
        configuration.trustRoots = .certificates([try NIOSSLCertificate(bytes: Array(authority.utf8), format: .pem)])
        if asPeer {
            configuration.certificateChain = [
                .certificate(try NIOSSLCertificate(bytes: Array(TestCertificates.controller.utf8), format: .pem))
            ]
            configuration.privateKey = .privateKey(
                try NIOSSLPrivateKey(bytes: Array(TestCertificates.controllerKey.utf8), format: .pem)
            )
        }
        return try NIOSSLContext(configuration: configuration)
    }

    /// Returns a router that accepts RPC connections on `/api` and answers `/health`. It calls `handler` for each RPC
    /// connection. Clients on `/api` are logged in as `account`, but those on `/anonymous` are not.
    static func serving(
        account: ConnectionGroup? = nil,
        _ handler: @escaping @Sendable (RPCConnectionInfo) -> any RPCHandler
    ) -> HTTPRouter {
        { request in
            switch request.path {
            case "/api":
                .rpc { info in
                    info.logIn(account)
                    return handler(info)
                }
            case "/anonymous": .rpc(handler)
            case "/call": .http(handler)
            case "/health": .respond(HTTPResponse(.ok, "running"))
            default: .respond(HTTPResponse(.notFound, "nothing here"))
            }
        }
    }

    static func echo() -> HTTPRouter { Self.serving { _ in ClosureHandler { $1.succeed($0.params) } } }

    func client(maximum: TLSVersion? = nil) async throws -> RPCClient {
        try await RPCClient.connect(
            host: "127.0.0.1",
            port: self.port,
            tls: try Self.clientTLS(maximum: maximum),
            group: Self.group,
            timeout: .seconds(60)
        )
    }

    /// Opens a WebSocket on which the test can send any bytes, including invalid ones.
    func webSocket(path: String = "/api") async throws -> RawWebSocket {
        try await RawWebSocket.connect(port: self.port, path: path)
    }
}

/// An RPC handler that passes each request to a closure.
struct ClosureHandler: RPCHandler {
    var handler: @Sendable (RPCRequest, RPCReply) -> Void
    var closed: @Sendable () -> Void = {}

    init(_ handler: @escaping @Sendable (RPCRequest, RPCReply) -> Void) { self.handler = handler }

    init(closed: @escaping @Sendable () -> Void, _ handler: @escaping @Sendable (RPCRequest, RPCReply) -> Void) {
        self.handler = handler
        self.closed = closed
    }

    func handle(_ request: RPCRequest, reply: RPCReply) { self.handler(request, reply) }

    func connectionClosed() { self.closed() }
}

/// A WebSocket client that can send any bytes and returns every frame it receives.
struct RawWebSocket {
    let channel: any Channel
    let frames: AsyncStream<Frame>

    struct Frame: Sendable, Equatable {
        var opcode: WebSocketOpcode
        var text: String
        var closeCode: Int?
    }

    static func connect(port: Int, path: String) async throws -> RawWebSocket {
        let (frames, continuation) = AsyncStream.makeStream(of: Frame.self)
        let channel = try await UpgradeClient.connect(
            host: "127.0.0.1",
            port: port,
            path: path,
            protocolName: "websocket",
            tls: try ServerFixture.clientTLS(),
            group: ServerFixture.group,
            timeout: .seconds(60)
        ) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers([
                    ByteToMessageHandler(WebSocketFrameDecoder(maxFrameSize: 1 << 24)), Collector(continuation),
                ])
            }
        }.get()
        return RawWebSocket(channel: channel, frames: frames)
    }

    func send(_ bytes: ByteBuffer) async throws { try await self.channel.writeAndFlush(bytes) }

    func send(_ kind: WebSocketOpcode, _ text: String) async throws {
        var buffer = ByteBuffer()
        buffer.writeWebSocketFrame(kind, ByteBuffer(string: text))
        try await self.send(buffer)
    }

    func next() async -> Frame? {
        for await frame in self.frames { return frame }
        return nil
    }

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = WebSocketFrame
        private let continuation: AsyncStream<Frame>.Continuation

        init(_ continuation: AsyncStream<Frame>.Continuation) { self.continuation = continuation }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let frame = Self.unwrapInboundIn(data)
            var payload = frame.unmaskedData
            let code = frame.opcode == .connectionClose ? payload.readInteger(as: UInt16.self) : nil
            self.continuation.yield(
                Frame(opcode: frame.opcode, text: String(buffer: payload), closeCode: code.map(Int.init))
            )
        }

        func channelInactive(context: ChannelHandlerContext) { self.continuation.finish() }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }
}
