import NIOCore

/// Parses the messages of one connection, and passes the requests to its handler. Any thread can use it.
final class RPCDispatcher: Sendable {
    enum Outcome: Sendable {
        /// The request will be answered.
        case started
        /// The message is malformed, but it has an id. So the client receives an error.
        case answeredWithError
        /// The message cannot be answered. The caller must close the connection.
        case invalid(WebSocketViolation)
        /// The request is a wait or a scan. The caller must check its limits, and then call `start`.
        case notStarted(RPCMessage, RPCCallKind)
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

    struct ParsedMessage: Sendable {
        var message: Result<RPCMessage, RPCMessageError>
        /// The result of `RPCHandler.readFrequentCall`.
        var execute: (@Sendable (RPCReply) -> Void)?
        var bytes: Int
    }

    func parse(_ text: ByteBuffer) -> ParsedMessage {
        var execute: (@Sendable (RPCReply) -> Void)?
        let message = Result { () throws(RPCMessageError) in
            try RPCMessage.parse(text, limits: self.limits) { facade, version, method, parameters in
                execute = self.handler.readFrequentCall(
                    RPCCallName(facade: facade, version: version, method: method),
                    parameters
                )
                return execute != nil
            }
        }
        return ParsedMessage(message: message, execute: execute, bytes: text.readableBytes)
    }

    /// Starts a message if it is an ordinary request. If `isDraining` is true, rejects it instead.
    func handle(_ parsed: ParsedMessage, isDraining: Bool) -> Outcome {
        let bytes = parsed.bytes
        let message: RPCMessage
        do { message = try parsed.message.get() } catch {
            guard let id = error.id else { return .invalid(WebSocketViolation(.invalidMessage, error.description)) }
            self.reply(to: id, error.spelling, bytes: bytes).fail(.notValid(error.description))
            return .answeredWithError
        }
        guard message.isRequest else {
            return .invalid(
                WebSocketViolation(.protocolError, "expected a request, but the message has neither type nor request")
            )
        }
        if isDraining {
            self.reply(to: message.request.id, message.spelling, bytes: bytes).fail(.shuttingDown)
        } else if let execute = parsed.execute {
            execute(self.reply(to: message.request.id, message.spelling, bytes: bytes))
        } else {
            let kind = self.handler.kind(of: message.request)
            return kind == .ordinary ? self.start(message, as: kind, bytes: bytes) : .notStarted(message, kind)
        }
        return .started
    }

    func start(_ message: RPCMessage, as kind: RPCCallKind, bytes: Int) -> Outcome {
        self.handler.handle(
            message.request,
            reply: self.reply(to: message.request.id, message.spelling, kind: kind, bytes: bytes)
        )
        return .started
    }

    /// Returns the reply to a request of this size.
    func reply(to id: UInt64, _ spelling: RPCSpelling, kind: RPCCallKind = .ordinary, bytes: Int) -> RPCReply {
        RPCReply { [connection, responses] result in
            var result = result
            // Encode a value now, on the thread that answers the request. Encoding a long list later would block the event loop.
            if case .success(.value(let value)) = result {
                result = .success(.text(RPCResult.value(value.isNull ? [:] : value).text))
            }
            responses.append(
                RPCSession.Response(
                    connection: connection,
                    id: id,
                    spelling: spelling,
                    requestBytes: bytes,
                    kind: kind,
                    result: result
                )
            )
        }
    }
}
