package import HoldfastRPC
package import HoldfastWire
package import NIOCore
import NIOHTTP1
package import NIOSSL
import Synchronization

/// Answers the requests that arrive on one connection. Each connection has its own handler. So a handler can store data
/// about the client, such as its account.
package protocol RPCHandler: Sendable {
    /// Handles one request. Must not block. Requests are passed to this method one at a time and in the order of their
    /// arrival, except that a request of the kind `RPCCallKind.scan` can be postponed. Called on the connection's event
    /// loop.
    ///
    /// Any thread may send the response with `reply`, immediately or later. Responses may be sent in another order than
    /// their requests.
    func handle(_ request: RPCRequest, reply: RPCReply)

    func kind(of request: RPCRequest) -> RPCCallKind

    /// Answers a plain HTTP request; see `RouteDecision.http`. Called on the connection's event loop, so it must not
    /// block. Any thread may call `send`, exactly once.
    func respond(to request: HTTPRequest, _ send: @escaping @Sendable (HTTPResponse) -> Void)

    /// Notifies the handler that this client sends requests faster than the server handles them. It is called before
    /// each request once the connection has continuously had unhandled requests for more than a second.
    func requestWasDelayed()

    /// Called when the connection was closed, on the connection's event loop.
    func connectionClosed()
}

extension RPCHandler {
    package func kind(of request: RPCRequest) -> RPCCallKind { .ordinary }

    package func requestWasDelayed() {}

    package func respond(to request: HTTPRequest, _ send: @escaping @Sendable (HTTPResponse) -> Void) {
        send(HTTPResponse(.notFound, "not found"))
    }
}

/// How the server schedules a request. The kinds `wait` and `scan` count towards a separate limit of unanswered
/// requests, so that they never delay ordinary requests.
package enum RPCCallKind: Sendable {
    case ordinary
    /// A request that is answered only after an event, for example when a lease is free.
    case wait
    /// A request whose response can be large. A connection handles only one such request at a time, and starts the next
    /// when the response has been sent.
    case scan
}

/// Identifies the method that a request calls.
package struct RPCCallName: Sendable, Hashable {
    package var facade: String
    package var version: Int
    package var method: String

    package init(facade: String, version: Int, method: String) {
        self.facade = facade
        self.version = version
        self.method = method
    }
}

/// Describes the connection for which a new `RPCHandler` is created.
package struct RPCConnectionInfo: Sendable {
    /// Identifies the connection within this process.
    package var id: UInt64
    /// The client's IP address.
    package var address: String
    /// The client's certificate, which TLS has already verified. `nil` if the client has none.
    package var peerCertificate: NIOSSLCertificate?
    /// The event loop on which the handler is called.
    package var eventLoop: any EventLoop
    /// Closes the connection with WebSocket code 1008 and this reason. Any thread may call it, more than once.
    package var close: @Sendable (_ reason: String) -> Void
    /// Call this on `eventLoop` when the client has logged in. The limits for anonymous clients then no longer apply.
    /// If you pass the group of the client's account, the connection shares that account's processor time and memory
    /// limit.
    package var logIn: @Sendable (ConnectionGroup?) -> Void

    package init(
        id: UInt64,
        address: String,
        peerCertificate: NIOSSLCertificate?,
        eventLoop: any EventLoop,
        close: @escaping @Sendable (_ reason: String) -> Void,
        logIn: @escaping @Sendable (ConnectionGroup?) -> Void
    ) {
        self.id = id
        self.peerCertificate = peerCertificate
        self.eventLoop = eventLoop
        self.close = close
        self.logIn = logIn
        self.address = address
    }
}

/// Sends the response to one request. Any thread may use it.
///
/// Only the first response is sent, and all later ones are ignored. If all copies of a reply are released without a
/// response, the client receives an error, so that it does not wait forever.
package struct RPCReply: Sendable {
    private let once: Once

    /// Creates a reply that passes the response to `send`. `send` is called exactly once, on the thread that provides
    /// the response or releases the last copy of the reply.
    package init(_ send: @escaping @Sendable (Result<RPCResult, RPCFailure>) -> Void) {
        self.once = Once(.closure(send))
    }

    /// Creates a reply to a request on a WebSocket. Unlike the other initializer, this one does not allocate memory for
    /// a closure.
    init(to request: RPCDispatcher.PendingRequest) { self.once = Once(.request(request)) }

    /// Sends the method's result, which must be an object.
    package func succeed(_ value: JSONValue = [:]) { self.once.send(.success(.value(value))) }

    /// Sends the method's result. `write` must append one JSON object to the buffer. It is called on the connection's
    /// event loop.
    package func succeed(writing write: @escaping @Sendable (inout JSONWriter) -> Void) {
        self.once.send(.success(.writing(write)))
    }

    package func fail(_ failure: RPCFailure) { self.once.send(.failure(failure)) }

    package func complete(_ result: Result<RPCResult, RPCFailure>) { self.once.send(result) }

    private enum Target {
        case closure(@Sendable (Result<RPCResult, RPCFailure>) -> Void)
        case request(RPCDispatcher.PendingRequest)

        func send(_ result: Result<RPCResult, RPCFailure>) {
            switch self {
            case .closure(let send): send(result)
            case .request(let request): request.respond(result)
            }
        }
    }

    private final class Once: Sendable {
        private let isSent = Atomic(false)
        /// The destination of the response. It needs no lock, because only the thread that changes `isSent` to true
        /// uses it.
        private nonisolated(unsafe) var target: Target?

        init(_ target: Target) {
            self.target = target
        }

        deinit {
            self.target?.send(.failure(RPCFailure(code: "", message: "the request was dropped without a response")))
        }

        func send(_ result: Result<RPCResult, RPCFailure>) {
            guard !self.isSent.exchange(true, ordering: .acquiringAndReleasing) else { return }
            self.target.take()?.send(result)
        }
    }
}
