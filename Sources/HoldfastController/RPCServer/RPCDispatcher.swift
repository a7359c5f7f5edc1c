import HoldfastRPC
import HoldfastWire
import NIOCore
import NIOWebSocket

/// Parses the messages of one connection, and passes the requests to its handler. Any thread can use it.
final class RPCDispatcher: Sendable {
    enum Outcome: Sendable {
        /// The request was accepted or rejected, and its response will arrive through `responses`. The caller has
        /// nothing more to do.
        case started
        /// The message is malformed, but it has an id. So the client receives an error.
        case answeredWithError
        /// The message cannot be answered. The caller must close the connection.
        case invalid(WebSocketViolation)
        /// The request waits for an event or has a large response; see `RPCCallKind`. The caller must check the limits
        /// for such requests, and then call `start`.
        indirect case notStarted(RPCMessage, RPCCallKind)
    }

    let connection: UInt64
    let handler: any RPCHandler
    let responses: EventLoopQueue<RPCSession.Response>
    let limits: JSONLimits

    init(
        connection: UInt64,
        handler: any RPCHandler,
        responses: EventLoopQueue<RPCSession.Response>,
        limits: JSONLimits
    ) {
        self.connection = connection
        self.handler = handler
        self.responses = responses
        self.limits = limits
    }

    /// Parses a message, and passes it to the handler if it is an ordinary request. If `isDraining` is true, the server
    /// is stopping, and the request is rejected instead.
    ///
    /// - Parameter isAlone: whether the connection has no other ordinary request in progress. If so, the response does
    ///   not wait to be sent together with other responses.
    func handle(_ text: ByteBuffer, isDraining: Bool, isAlone: Bool) -> Outcome {
        let bytes = text.readableBytes
        let message: RPCMessage
        do { message = try RPCMessage.parse(text, limits: self.limits) } catch {
            guard let id = error.id else {
                return .invalid(WebSocketViolation(.dataInconsistentWithMessage, error.description))
            }
            self.reply(to: id, bytes: bytes).fail(.notValid(error.description))
            return .answeredWithError
        }
        guard message.isRequest else {
            return .invalid(
                WebSocketViolation(.protocolError, "expected a request, but the message has neither type nor request")
            )
        }
        guard !isDraining else {
            self.reply(to: message.request.id, bytes: bytes).fail(.shuttingDown)
            return .started
        }
        let kind = self.handler.kind(of: message.request)
        guard kind == .ordinary else { return .notStarted(message, kind) }
        self.start(message, as: kind, bytes: bytes, isAlone: isAlone)
        return .started
    }

    func start(_ message: RPCMessage, as kind: RPCCallKind, bytes: Int, isAlone: Bool = true) {
        self.handler.handle(
            message.request,
            reply: self.reply(to: message.request.id, kind: kind, bytes: bytes, isAlone: isAlone)
        )
    }

    /// Creates the `RPCReply` that sends the response to the request `id`. `bytes` is the size of the request.
    func reply(to id: UInt64, kind: RPCCallKind = .ordinary, bytes: Int, isAlone: Bool = true) -> RPCReply {
        RPCReply(
            to: PendingRequest(
                responses: self.responses,
                connection: self.connection,
                id: id,
                bytes: bytes,
                kind: kind,
                isAlone: isAlone
            )
        )
    }

    /// What is needed to send the response to a request.
    struct PendingRequest: Sendable {
        let responses: EventLoopQueue<RPCSession.Response>
        let connection: UInt64
        let id: UInt64
        let bytes: Int
        let kind: RPCCallKind
        let isAlone: Bool

        func respond(_ result: Result<RPCResult, RPCFailure>) {
            var result = result
            // Encode the result as JSON text now, on the thread that answers the request. If the event loop encoded it
            // later, a long list would block the event loop.
            if case .success(.value(let value)) = result {
                result = .success(.text(RPCResult.value(value.isNull ? [:] : value).text))
            }
            self.responses.append(
                RPCSession.Response(
                    connection: self.connection,
                    id: self.id,
                    requestBytes: self.bytes,
                    kind: self.kind,
                    result: result
                ),
                expectingMore: !self.isAlone
            )
        }
    }
}
