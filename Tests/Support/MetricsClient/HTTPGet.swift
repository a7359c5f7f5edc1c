import FoundationEssentials
package import NIOCore
package import NIOHTTP1
import NIOPosix
package import NIOSSL

/// Sends one GET request over a new TLS connection, for example for `/health` or `/metrics` of a controller.
package struct HTTPGet: Sendable {
    package struct Response: Sendable {
        package var status: HTTPResponseStatus
        package var headers: HTTPHeaders
        package var body: ByteBuffer
    }

    /// The server closed the connection before the response was complete.
    package struct ConnectionClosed: Error {}

    private let host: String
    private let port: Int
    private let tls: NIOSSLContext
    private let headers: HTTPHeaders

    /// - Parameter credentials: the account and its token, separated by a colon.
    package init(host: String, port: Int, tls: NIOSSLContext, credentials: String) {
        self.headers = [
            "host": host, "connection": "close", "accept": "application/openmetrics-text",
            "authorization": "Basic \(Data(credentials.utf8).base64EncodedString())",
        ]
        self.host = host
        self.port = port
        self.tls = tls
    }

    package func callAsFunction(_ path: String, on group: any EventLoopGroup) async throws -> Response {
        let response = group.next().makePromise(of: Response.self)
        let channel = try await ClientBootstrap(group: response.futureResult.eventLoop)
            .channelInitializer { [headers, tls] channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    // The certificates of all controllers contain this name, whatever their addresses are.
                    try pipeline.addHandler(NIOSSLClientHandler(context: tls, serverHostname: "juju-apiserver"))
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(ResponseCollector(path: path, headers: headers, response: response))
                }
            }
            .connect(host: self.host, port: self.port)
            .flatMapErrorThrowing { error in
                response.fail(error)
                throw error
            }
            .get()
        defer { channel.close(promise: nil) }
        return try await response.futureResult.get()
    }
}

private final class ResponseCollector: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private let path: String
    private let headers: HTTPHeaders
    private let promise: EventLoopPromise<HTTPGet.Response>
    private var response: HTTPGet.Response?

    init(path: String, headers: HTTPHeaders, response: EventLoopPromise<HTTPGet.Response>) {
        self.path = path
        self.headers = headers
        self.promise = response
    }

    func channelActive(context: ChannelHandlerContext) {
        let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: self.path, headers: self.headers)
        context.write(Self.wrapOutboundOut(.head(head)), promise: nil)
        context.writeAndFlush(Self.wrapOutboundOut(.end(nil)), promise: nil)
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch Self.unwrapInboundIn(data) {
        case .head(let head): self.response = .init(status: head.status, headers: head.headers, body: ByteBuffer())
        case .body(let part): self.response?.body.writeImmutableBuffer(part)
        case .end: if let response = self.response { self.promise.succeed(response) }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { self.promise.fail(error) }

    func channelInactive(context: ChannelHandlerContext) {
        self.promise.fail(HTTPGet.ConnectionClosed())
        context.fireChannelInactive()
    }
}
