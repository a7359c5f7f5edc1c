import Glibc
package import NIOCore

/// The limits that the server sets for its clients. All sizes are in bytes.
package struct HTTPServerLimits: Sendable, Hashable {
    /// The IP addresses of trusted load balancers. For their connections, limits and logs use the client address from
    /// the `ProxyHeader` instead of the load balancer's address.
    package var trustedProxies: [String] = []
    /// The maximum size of a request's URL and all its headers together. A larger request is answered with status
    /// 431.
    package var requestHeadBytes = 8 << 10
    /// The maximum size of a request's body. A larger request is answered with status 413.
    package var requestBodyBytes = 8 << 10
    /// The maximum size of one WebSocket message before the client has logged in. Afterwards, `messageBytes` applies.
    package var anonymousMessageBytes = 8 << 10
    /// The maximum number of connections whose clients have not logged in; see `AnonymousClients`.
    package var anonymousConnections = 1_024
    package var anonymousConnectionsPerAddress = 128
    /// The rate limit for all connections from one IP address that have not logged in; see `ClientBudget`. All
    /// addresses together are limited to four times this rate.
    package var anonymousBytesPerSecond = 512 << 10
    /// The maximum size of one WebSocket message, which can consist of several frames. A larger message closes the
    /// connection with code 1009.
    package var messageBytes = 1 << 20
    /// The maximum number of frames in one WebSocket message.
    package var framesPerMessage = 1_024
    /// The maximum depth of nested JSON objects and arrays in a message.
    package var jsonDepth = 64
    /// The maximum number of connections. When that many clients have logged in, only other controllers can still
    /// connect, and clients get status 503.
    package var connections = 16_000
    /// How many connections the server accepts beyond `connections`. It needs them to reject clients with status 503,
    /// and to accept other controllers.
    package static let spareConnections = 8
    /// The maximum number of unanswered ordinary requests (see `RPCCallKind`) on one connection. When this number is
    /// reached, the server stops reading from the connection.
    package var concurrentRequests = 1_024
    /// The maximum number of unanswered waits (requests that wait for an event) and scans (requests with large
    /// responses) on one connection. The server rejects further ones, and continues to handle other requests.
    package var concurrentWaits = 16_384
    /// The time limit for the TLS handshake and the first request together.
    package var firstRequestTimeout = TimeAmount.seconds(10)
    /// The time limit from an HTTP response to the end of the next request on the same connection.
    package var keepAliveTimeout = TimeAmount.seconds(75)
    /// If a WebSocket client sends nothing for this long, the server sends it a ping. If the client then sends nothing
    /// for the same time again, the server closes the connection. But the connection stays open while the server does
    /// not read from it, because no answer can arrive then.
    package var pingInterval = TimeAmount.seconds(60)
    /// If a WebSocket client reads too slowly, the server's buffer of unsent bytes becomes full. The server closes the
    /// connection when the buffer has been full for this long. The buffer is full from the moment when it has more than
    /// `writeBufferHigh` bytes until fewer than `writeBufferLow` bytes are left.
    package var slowReaderTimeout = TimeAmount.seconds(30)
    /// The time limit for the client's reply to a WebSocket close frame.
    package var closeTimeout = TimeAmount.seconds(2)
    /// If a connection has more than `writeBufferHigh` unsent bytes, the server stops reading from it. The server reads
    /// again when fewer than `writeBufferLow` unsent bytes are left.
    package var writeBufferLow = 64 * 1024
    package var writeBufferHigh = 256 * 1024

    package init() {}

    /// The interval at which connections are checked for time limits: a quarter of the shortest limit, but at least
    /// 10 ms and at most 1 s.
    var checkInterval: TimeAmount {
        let limits = [
            self.firstRequestTimeout, self.keepAliveTimeout, self.pingInterval, self.slowReaderTimeout,
            self.closeTimeout,
        ]
        let shortest = limits.reduce(TimeAmount.seconds(4), min)
        return max(.milliseconds(10), .nanoseconds(shortest.nanoseconds / 4))
    }
}

/// An error of the HTTP server, for example because its port is in use.
package struct HTTPServerError: Error, Sendable, CustomStringConvertible {
    package enum Code: Sendable, Hashable {
        case portInUse
        case noPermission
        case addressUnknown
        case listenerLost
        case other
    }

    package var code: Code
    package var message: String
    /// The original error, if there is one.
    package var cause: (any Error)?

    package var description: String { self.message }

    init(code: Code, message: String, cause: (any Error)? = nil) {
        self.code = code
        self.message = message
        self.cause = cause
    }

    /// Creates the error for a listening socket that was closed, but not by this program.
    package init(listenerLostAt address: String) {
        self.init(
            code: .listenerLost,
            message:
                "the system closed the socket that listened on \(address): if this happens again, check the system's log for "
                + "errors about sockets or file descriptors"
        )
    }

    /// Creates the error for a failed attempt to listen on `host` and `port`.
    init(binding host: String, port: Int, cause: any Error) {
        let address = "\(host):\(port)"
        let (code, message): (Code, String) =
            switch (cause as? IOError)?.errnoCode {
            case EADDRINUSE:
                (
                    .portInUse,
                    "port \(port) on \(host) is in use: stop the program that uses it, or configure another port"
                )
            case EACCES, EPERM:
                (
                    .noPermission,
                    "no permission to listen on \(address): use a port above 1023, or grant CAP_NET_BIND_SERVICE"
                )
            case EADDRNOTAVAIL:
                (
                    .addressUnknown,
                    "\(host) is not an address of this machine: configure a local address, or 0.0.0.0 to listen on all "
                        + "interfaces"
                )
            default: (.other, "cannot listen on \(address): \(cause)")
            }
        self.init(code: code, message: message, cause: cause)
    }
}
