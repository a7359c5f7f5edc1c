import NIOCore
import NIOPosix
import NIOSSL

/// Sends bytes over TLS and returns everything that arrives until the server closes the connection.
enum RawHTTP {
    /// - Parameter body: sent when status 100 has arrived.
    static func exchange(port: Int, _ request: String, body: String? = nil) async throws -> String {
        let answer = ServerFixture.group.next().makePromise(of: String.self)
        let tls = try ServerFixture.clientTLS()
        let channel = try await ClientBootstrap(group: ServerFixture.group)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers([
                        NIOSSLClientHandler(context: tls, serverHostname: "juju-apiserver"),
                        Collector(answer, body: body),
                    ])
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        // Ignore errors of this write, because the server may close the connection before it has read the whole
        // request.
        channel.writeAndFlush(ByteBuffer(string: request), promise: nil)
        return try await answer.futureResult.get()
    }

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let answer: EventLoopPromise<String>
        private var bytes = ByteBuffer()
        private var body: String?

        init(_ answer: EventLoopPromise<String>, body: String?) { (self.answer, self.body) = (answer, body) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            self.bytes.writeImmutableBuffer(Self.unwrapInboundIn(data))
            guard String(buffer: self.bytes).hasSuffix("100 Continue\r\n\r\n"), let body = self.body.take() else {
                return
            }
            context.channel.writeAndFlush(ByteBuffer(string: body), promise: nil)
        }

        func channelInactive(context: ChannelHandlerContext) { self.answer.succeed(String(buffer: self.bytes)) }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }
}

extension String {
    /// Splits the string at each `separator`, and leaves out empty parts.
    func components(of separator: String) -> [String] {
        var pieces: [String] = []
        var rest = self[...]
        while let range = rest.firstRange(of: separator) {
            pieces.append(String(rest[..<range.lowerBound]))
            rest = rest[range.upperBound...]
        }
        pieces.append(String(rest))
        return pieces.filter { !$0.isEmpty }
    }
}
