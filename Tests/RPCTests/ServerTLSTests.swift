import NIOCore
import NIOEmbedded
import NIOSSL
import Testing

@testable import ServerTLS

@Suite struct ServerTLSTests {
    /// A server and a client of SwiftNIO SSL, connected in memory.
    private final class Connection: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        let (server, client) = (EmbeddedChannel(), EmbeddedChannel())
        var received = ByteBuffer()
        var certificate: NIOSSLCertificate?
        var error: ServerTLSError?
        var clientError: (any Error)?

        init(_ tls: NIOSSLContext? = nil, trusting authority: String = TestCertificates.authority) throws {
            try self.server.pipeline.syncOperations.addHandlers(
                ServerFixture.serverTLS(trusting: authority).makeHandler(),
                self
            )
            try self.client.pipeline.syncOperations.addHandler(
                NIOSSLClientHandler(context: tls ?? ServerFixture.clientTLS(), serverHostname: "juju-apiserver")
            )
            for channel in [self.server, self.client] {
                channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
            }
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            self.received.writeImmutableBuffer(Self.unwrapInboundIn(data))
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            #expect(self.received.readableBytes == 0)
            self.certificate = event as? NIOSSLCertificate
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { self.error = error as? ServerTLSError }

        /// Returns the bytes with which the client sends a text, without delivering them.
        func encrypt(_ text: String) throws -> ByteBuffer {
            self.client.writeAndFlush(ByteBuffer(string: text), promise: nil)
            return try #require(try self.client.readOutbound(as: ByteBuffer.self))
        }

        /// Delivers bytes in both directions until none are left. The server receives at most `size` bytes at a time.
        func run(size: Int = .max) throws {
            while true {
                if let bytes = try self.server.readOutbound(as: ByteBuffer.self) {
                    // A socket does not deliver empty writes.
                    guard bytes.readableBytes > 0 else { continue }
                    do { try self.client.writeInbound(bytes) } catch { self.clientError = self.clientError ?? error }
                } else if var bytes = try self.client.readOutbound(as: ByteBuffer.self) {
                    while let part = bytes.readSlice(length: max(min(size, bytes.readableBytes), 1)) {
                        try self.server.writeInbound(part)
                    }
                } else {
                    return
                }
            }
        }
    }

    @Test(
        "bytes arrive in both directions, however the records are split",
        arguments: [TLSVersion.tlsv12, .tlsv13],
        [1, 5_000, .max]
    )
    func transfer(version: TLSVersion, size: Int) throws {
        let connection = try Connection(ServerFixture.clientTLS(maximum: version))
        let bytes = ByteBuffer(bytes: (0..<33_000).map { UInt8($0 % 251) })
        connection.client.writeAndFlush(bytes, promise: nil)
        try connection.run(size: size)
        #expect(connection.received == bytes && connection.certificate == nil)
        for part in [ByteBuffer(), bytes] { try connection.server.writeOutbound(part) }
        try connection.run()
        var answer = ByteBuffer()
        while let part = try connection.client.readInbound(as: ByteBuffer.self) { answer.writeImmutableBuffer(part) }
        #expect(answer == bytes)
    }

    @Test(
        "only a certificate of a trusted authority is accepted and reported",
        arguments: [TLSVersion.tlsv12, .tlsv13],
        [true, false]
    )
    func certificate(version: TLSVersion, isTrusted: Bool) throws {
        let connection = try Connection(
            ServerFixture.clientTLS(asPeer: true, maximum: version),
            trusting: TestCertificates.foreignAuthority + "\n" + (isTrusted ? TestCertificates.authority : "")
        )
        connection.client.writeAndFlush(ByteBuffer(string: "hello"), promise: nil)
        try connection.run(size: 1)
        let own = try NIOSSLCertificate(bytes: Array(TestCertificates.controller.utf8), format: .pem)
        #expect(connection.certificate == (isTrusted ? own : nil))
        #expect(String(buffer: connection.received) == (isTrusted ? "hello" : ""))
        #expect(connection.error?.name == (isTrusted ? nil : "CERTIFICATE_VERIFY_FAILED"))
        #expect(connection.server.isActive == isTrusted && (connection.clientError == nil) == isTrusted)
    }

    @Test("TLS 1.1 is rejected")
    func oldVersion() throws {
        let connection = try Connection(ServerFixture.clientTLS(maximum: .tlsv11))
        try connection.run()
        #expect(connection.error?.name == "UNSUPPORTED_PROTOCOL" && !connection.server.isActive)
    }

    @Test("a repeated record closes the connection")
    func repeatedRecord() throws {
        let connection = try Connection()
        try connection.run()
        let record = try connection.encrypt("once")
        for _ in 0..<2 { try connection.server.writeInbound(record) }
        #expect(String(buffer: connection.received) == "once" && connection.error != nil && !connection.server.isActive)
    }

    @Test("the server receives the last bytes of a client that closes, and then closes too")
    func clientCloses() throws {
        let connection = try Connection()
        try connection.run()
        var bytes = try connection.encrypt("last")
        connection.client.close(promise: nil)
        while let more = try connection.client.readOutbound(as: ByteBuffer.self) { bytes.writeImmutableBuffer(more) }
        try connection.server.writeInbound(bytes)
        try connection.run()
        #expect(String(buffer: connection.received) == "last" && connection.error == nil)
        #expect(!connection.server.isActive && !connection.client.isActive)
    }

    @Test("a closing server discards bytes until the client answers or the time is over", arguments: [true, false])
    func serverCloses(isAnswered: Bool) throws {
        let connection = try Connection()
        try connection.run()
        var completed = 0
        for _ in 0..<2 { connection.server.close().assumeIsolated().whenSuccess { completed += 1 } }
        try connection.server.writeInbound(connection.encrypt("late"))
        #expect(throws: ChannelError.ioOnClosedChannel) {
            try connection.server.writeOutbound(ByteBuffer(string: "late"))
        }
        connection.server.embeddedEventLoop.advanceTime(by: ServerTLSHandler.closeTimeout - .nanoseconds(1))
        #expect(connection.server.isActive && connection.received.readableBytes == 0)
        if isAnswered { try connection.run() }
        connection.server.embeddedEventLoop.advanceTime(by: .nanoseconds(isAnswered ? 0 : 1))
        #expect(!connection.server.isActive && completed == 2 && connection.error == nil)
    }

    @Test("during the handshake, the server closes immediately")
    func closeInHandshake() throws {
        let connection = try Connection()
        connection.server.close(promise: nil)
        #expect(!connection.server.isActive)
    }

    @Test(
        "a context needs a certificate, its key and complete authorities",
        arguments: [
            ("", TestCertificates.controllerKey, TestCertificates.authority),
            (TestCertificates.controller, "", TestCertificates.authority),
            (TestCertificates.authority, TestCertificates.controllerKey, TestCertificates.authority),
            (TestCertificates.controller, TestCertificates.controllerKey, ""),
            (
                TestCertificates.controller, TestCertificates.controllerKey,
                "\(TestCertificates.authority)\n-----BEGIN CERTIFICATE-----\n"
            ),
        ]
    )
    func invalidContext(chain: String, key: String, authorities: String) {
        #expect(throws: ServerTLSError.self) {
            try ServerTLSContext(chain: chain, privateKey: key, authorities: authorities)
        }
    }
}
