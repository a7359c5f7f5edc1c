package import NIOCore
package import NIOHTTP1
package import NIOSSL

package struct HTTPRequest: Sendable {
    package var method = HTTPMethod.GET
    /// The path of the requested URL, without the query.
    package var path: String
    /// Whether the URL has parameters after its path.
    package var hasQuery = false
    package var headers = HTTPHeaders()
    package var body = ByteBuffer()
    /// The client's certificate, which TLS has already verified. `nil` if the client has none.
    package var peerCertificate: NIOSSLCertificate?

    package init(path: String, peerCertificate: NIOSSLCertificate? = nil) {
        self.path = path
        self.peerCertificate = peerCertificate
    }
}

/// Chooses the response to a request. Called on the connection's event loop. Must not block.
package typealias HTTPRouter = @Sendable (HTTPRequest) -> RouteDecision

package enum RouteDecision: Sendable {
    /// Upgrade the connection to a WebSocket for JSON-RPC. The closure creates the handler that answers the requests.
    /// It is called on the connection's event loop.
    case rpc(@Sendable (RPCConnectionInfo) -> any RPCHandler)
    /// Pass the request to `RPCHandler.respond`. The closure creates the handler for the first such request of a
    /// connection.
    case http(@Sendable (RPCConnectionInfo) -> any RPCHandler)
    /// Upgrade the connection to another protocol. The new protocol's handlers then receive the raw bytes, and the
    /// server does not manage or close the connection any more. Clients without a certificate are rejected with status
    /// 403.
    ///
    /// The closure adds the new protocol's handlers to the channel. It runs on the channel's event loop and must add
    /// them before it returns. If the future that it returns fails, the connection is closed.
    case detach(
        protocolName: String,
        @Sendable (_ channel: any Channel, _ peer: NIOSSLCertificate) -> EventLoopFuture<Void>
    )
    /// Send an ordinary HTTP response.
    case respond(HTTPResponse)
    /// Send the response that the closure's future provides. The future must not fail.
    case respondLater(@Sendable (any EventLoop) -> EventLoopFuture<HTTPResponse>)
}

/// An HTTP response.
package struct HTTPResponse: Sendable {
    package var status: HTTPResponseStatus
    package var contentType: String
    package var body: ByteBuffer
    /// Additional headers. The server itself adds the type and the length of the content. With
    /// `connection: close`, it closes the connection after this response.
    package var headers: HTTPHeaders

    package init(
        _ status: HTTPResponseStatus,
        contentType: String = "text/plain; charset=utf-8",
        body: ByteBuffer,
        headers: HTTPHeaders = [:]
    ) {
        self.status = status
        self.contentType = contentType
        self.body = body
        self.headers = headers
    }

    /// A response with one line of text.
    package init(_ status: HTTPResponseStatus, _ text: String, headers: HTTPHeaders = [:]) {
        self.init(status, body: ByteBuffer(string: text + "\n"), headers: headers)
    }
}
