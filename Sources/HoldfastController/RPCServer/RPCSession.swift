import DequeModule
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOWebSocket

/// Receives JSON-RPC requests on a WebSocket and sends the responses. This is the server's end of the connection.
///
/// All state is used only on the channel's event loop. Any thread can provide a response, by adding it to the queue
/// `ServerConnections.responses`. The event loop empties this queue, and sends the responses of each connection with
/// one flush.
///
/// The session takes the next request from its buffer only if `canHandle` is true, and only when `SessionScheduler`
/// gives it time on the event loop.
final class RPCSession: ChannelDuplexHandler {
    typealias InboundIn = Never
    typealias OutboundIn = Never

    /// A response that the event loop has not sent yet.
    struct Response: Sendable {
        /// The id of the connection.
        var connection: UInt64
        /// The id of the request.
        var id: UInt64
        /// The size of the request in bytes.
        var requestBytes: Int
        var kind: RPCCallKind
        var result: Result<RPCResult, RPCFailure>

        /// The size in bytes of the text that this response already holds in memory. It is 0 for a result that is
        /// encoded only when it is sent.
        var encodedBytes: Int {
            switch self.result {
            case .success(.text(let text)): text.readableBytes
            case .success: 0
            case .failure(let failure): failure.message.utf8.count
            }
        }
    }

    private enum State {
        case open
        /// New requests are rejected. The connection closes when the current ones are answered.
        case draining
        /// A close frame was sent at this time. All messages are ignored until the client has also sent a close frame.
        case closing(since: NIODeadline)
    }

    /// The number and the total size of unanswered requests.
    private struct Requests {
        var count = 0
        var bytes = 0

        mutating func add(_ count: Int, bytes: Int) {
            self.count += count
            self.bytes += count * bytes
        }
    }

    /// While a session waits for the scheduler, it stops reading from the socket when it has buffered more than this
    /// many bytes.
    private static let readAheadBytes = 16 << 10
    /// If a connection has unhandled requests for longer than this without a break, the session calls
    /// `RPCHandler.requestWasDelayed`.
    private static let longestBacklog = TimeAmount.seconds(1)

    private let scheduler: SessionScheduler
    private let server: ServerContext
    private let limiter: ConnectionLimiter
    /// Parses the requests and passes them to the handler. `nil` after the connection was closed.
    private var dispatcher: RPCDispatcher?
    private var state = State.open
    let socket: WebSocket
    private var context: ChannelHandlerContext?
    private var ordinary = Requests()
    private var waitsAndScans = Requests()
    private var queuedScans = Deque<(message: RPCMessage, bytes: Int)>()
    private var isScanning = false
    /// Whether the received bytes may contain another message.
    private var hasInput = false
    /// The time since which the connection has continuously had unhandled requests, in the buffer or in the socket. Nil
    /// if it has none.
    private var backlogStart: NIODeadline?
    /// Responses that have not been written to the socket yet, for example because the client has not read the earlier
    /// ones.
    private var responses = Deque<Response>()
    /// The total `encodedBytes` of `responses`.
    private var responseBytes = 0
    /// Whether `proceed` is running. This prevents recursion, because the channel events that `proceed` causes can call
    /// it again.
    private var isProceeding = false
    private var isReadPostponed = false
    private var lastReceived = NIODeadline.now()
    private var isPingSent = false
    private var unwritableSince: NIODeadline?

    /// Creates the session and the handler that answers its requests.
    ///
    /// - Parameter makeHandler: creates the handler. The handler can call `close` to close the connection. The argument
    ///   of `close` is the reason that the client receives.
    init(
        server: ServerContext,
        limiter: ConnectionLimiter,
        eventLoop: any EventLoop,
        makeHandler: (_ close: @escaping @Sendable (String) -> Void) -> any RPCHandler
    ) {
        self.server = server
        self.limiter = limiter
        self.scheduler = server.connections(on: eventLoop).scheduler
        self.socket = WebSocket(role: .server, messageBytes: 0, framesPerMessage: server.limits.framesPerMessage)
        let session = NIOLoopBound(self, eventLoop: eventLoop)
        self.dispatcher = RPCDispatcher(
            connection: limiter.id,
            handler: makeHandler { reason in eventLoop.execute { session.value.close(.policyViolation, reason) } },
            responses: server.connections(on: eventLoop).responses,
            limits: JSONLimits(maximumBytes: .max, maximumDepth: server.limits.jsonDepth)
        )
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        // Allow half-closure, so that the session decides when to close the socket. Without this option, SwiftNIO
        // closes it as soon as the client has closed its end.
        try? context.channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.connectionClosed(context) }

    func channelInactive(context: ChannelHandlerContext) {
        self.connectionClosed(context)
        context.fireChannelInactive()
    }

    private func connectionClosed(_ context: ChannelHandlerContext) {
        self.server.release(id: self.limiter.id, on: context.eventLoop)
        self.endCalls()
    }

    private func endCalls() {
        self.context = nil
        // Release the handler to break a reference cycle. The handler can retain the closure `close`, which retains
        // this session.
        self.dispatcher.take()?.handler.connectionClosed()
    }

    /// Handles a client that has disconnected. Ends its calls immediately, but lets the scheduler close the socket
    /// later, so that many disconnections at once do not delay the requests of other clients.
    private func clientHasLeft(endsTLS: Bool) {
        guard let channel = self.context?.channel else { return }
        self.state = .closing(since: .now())
        self.endCalls()
        self.scheduler.scheduleClose {
            if endsTLS { channel.close(promise: nil) }
            self.closeChannel()
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        // Reset `backlogStart` (the time since which requests have been waiting) if nothing has arrived for 500 ms,
        // because all earlier requests have presumably been handled by then. The value can still be set by mistake:
        // after a read that fills the whole buffer, the session assumes that more data is waiting, even if the socket
        // is empty.
        if !self.hasInput, NIODeadline.now() - self.lastReceived > .milliseconds(500) { self.backlogStart = nil }
        self.lastReceived = .now()
        self.isPingSent = false
        self.hasInput = true
        if self.backlogStart == nil, self.limiter.isLoggedIn { self.backlogStart = context.eventLoop.now }
        self.proceed()
    }

    func read(context: ChannelHandlerContext) {
        self.isReadPostponed = !self.canHandle || self.hasInput && self.socket.bufferedBytes > Self.readAheadBytes
        if !self.isReadPostponed { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        self.unwritableSince = context.channel.isWritable ? nil : .now()
        // Stop measuring how long requests have been waiting. A client that reads its responses slowly has caused the
        // delay itself, so the delay must not be reported to the handler.
        self.backlogStart = nil
        self.proceed()
        context.fireChannelWritabilityChanged()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ConnectionLimiter.Resumed { self.proceed() }
        if case ChannelEvent.inputClosed = event { self.clientHasLeft(endsTLS: true) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.server.logger.debug(
            "connection failed",
            metadata: ["connection": "\(self.limiter.id)", "error": "\(error)"]
        )
        self.clientHasLeft(endsTLS: false)
    }

    // MARK: Requests

    private var isWritable: Bool { self.unwritableSince == nil }

    /// The maximum total size of a connection's unanswered ordinary requests, in bytes. The other kinds of
    /// `RPCCallKind` share a second limit of the same size.
    private var requestBytes: Int { 4 * self.server.limits.messageBytes }

    private var canHandle: Bool {
        guard self.context != nil, !self.limiter.isPaused else { return false }
        if case .closing = self.state { return true }
        let limit = self.limiter.isLoggedIn ? self.server.limits.concurrentRequests : 1
        let byteLimit = self.limiter.group?.isShortOfMemory == true ? 4 << 10 : self.requestBytes
        return self.isWritable && self.ordinary.count < limit && self.ordinary.bytes < byteLimit
    }

    /// Handles buffered requests until the time `end`, which the scheduler has chosen. Handles one request even if
    /// `end` has already passed.
    func handleRequests(until end: NIODeadline) {
        self.isProceeding = true
        while self.canHandle, self.handleNext(), NIODeadline.now() < end {}
        self.isProceeding = false
        self.proceed()
    }

    /// Does all work that the connection's limits currently allow: sends queued responses, asks the scheduler for time
    /// to handle requests, and resumes reading from the socket.
    func proceed() {
        guard !exchange(&self.isProceeding, with: true) else { return }
        self.sendResponses()
        if self.hasInput || !self.isScanning && !self.queuedScans.isEmpty, self.canHandle {
            self.scheduler.schedule(self, id: self.limiter.id, group: self.limiter.group)
        }
        self.isProceeding = false
        if case .draining = self.state, self.ordinary.count == 0, self.waitsAndScans.count == 0 { self.abort() }
        if self.isReadPostponed, let context = self.context { self.read(context: context) }
        self.checkMemory()
    }

    /// Starts a postponed request of the kind `scan` if that is possible. Otherwise handles the next message or control
    /// frame. Returns false if more bytes are needed.
    private func handleNext() -> Bool {
        if !self.isScanning, let (message, bytes) = self.queuedScans.popFirst() {
            self.isScanning = true
            self.dispatcher?.start(message, as: .scan, bytes: bytes)
            return true
        }
        self.socket.messageBytes =
            self.limiter.isLoggedIn ? self.server.limits.messageBytes : self.server.limits.anonymousMessageBytes
        let event: WebSocket.Event?
        do { event = try self.socket.next() } catch {
            self.close(error.code, error.reason)
            return true
        }
        self.hasInput = event != nil
        guard let event else {
            if !self.limiter.hasUnreadBytes { self.backlogStart = nil }
            return false
        }
        switch (event, self.state) {
        case (.close(let code), _):
            self.close(code.map { WebSocketErrorCode(codeNumber: Int($0)) } ?? .normalClosure, "")
            // Turn off half-closure before closing. Otherwise the TLS handler would not finish its shutdown when the
            // client answers.
            try? self.context?.channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: false)
            self.context?.close(promise: nil)
        case (.keepAlive, _), (_, .closing): break
        case (.text(let message), let state):
            let isDraining = if case .draining = state { true } else { false }
            if let start = self.backlogStart, let now = self.context?.eventLoop.now, now - start > Self.longestBacklog {
                self.dispatcher?.handler.requestWasDelayed()
            }
            self.ordinary.add(1, bytes: message.readableBytes)
            let isAlone = self.ordinary.count == 1 && self.socket.bufferedBytes == 0
            guard let outcome = self.dispatcher?.handle(message, isDraining: isDraining, isAlone: isAlone) else {
                break
            }
            self.finish(outcome, bytes: message.readableBytes)
        }
        self.limiter.charge(ClientBudget.requestBytes)
        return true
    }

    private func finish(_ outcome: RPCDispatcher.Outcome, bytes: Int) {
        switch outcome {
        case .started: break
        case .answeredWithError:
            guard !self.limiter.isLoggedIn else { return }
            self.context?.eventLoop.assumeIsolated().execute {
                self.close(.policyViolation, "the first request must be a login")
            }
        case .invalid(let violation): self.close(violation.code, violation.reason)
        case .notStarted(let message, let kind):
            guard self.waitsAndScans.count < self.server.limits.concurrentWaits,
                self.waitsAndScans.bytes < self.requestBytes
            else {
                self.dispatcher?.reply(to: message.request.id, bytes: bytes).fail(.tooManyWaits)
                return
            }
            self.ordinary.add(-1, bytes: bytes)
            self.waitsAndScans.add(1, bytes: bytes)
            guard kind == .wait else { return self.queuedScans.append((message, bytes)) }
            self.dispatcher?.start(message, as: .wait, bytes: bytes)
        }
    }

    // MARK: Responses

    /// Stores responses, which the next call of `proceed` sends.
    func enqueue(_ responses: ArraySlice<Response>) {
        if case .closing = self.state { return }
        self.responses += responses
        for index in responses.indices { self.responseBytes += responses[index].encodedBytes }
    }

    private func sendResponses() {
        guard let context = self.context, !self.responses.isEmpty else { return }
        while self.isWritable, let response = self.responses.popFirst() {
            var message = context.channel.allocator.buffer(capacity: 384)
            message.writeJSON {
                $0.writeMessage(answering: response.id, with: response.result)
            }
            self.responseBytes -= response.encodedBytes
            if response.kind == .ordinary {
                self.ordinary.add(-1, bytes: response.requestBytes)
            } else {
                self.waitsAndScans.add(-1, bytes: response.requestBytes)
            }
            if response.kind == .scan { self.isScanning = false }
            self.socket.write(message)
        }
        self.socket.flush()
    }

    // MARK: Closing

    private func checkMemory() {
        guard let channel = self.context?.channel else { return }
        var unsent: Int { (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0 }
        // Estimate the memory for the requests. Multiply the size of waits (requests that wait for an event) and scans
        // (requests with large responses) by eight, because a parsed request needs several times the memory of its
        // text. Do not multiply the size of ordinary requests, because the handler has its own limit for their parsed
        // form.
        var requests: Int { self.socket.bufferedBytes + self.ordinary.bytes + 8 * self.waitsAndScans.bytes }
        guard !self.limiter.setMemory(unsent + requests + self.responseBytes) else { return }
        self.server.warn(
            "memory",
            "closed a connection from \(self.limiter.address), because its account uses too much memory"
        )
        self.closeChannel()
    }

    /// Sends a close frame, once. `checkTimeouts` closes the channel if the client does not reply to it.
    private func close(_ code: WebSocketErrorCode, _ reason: String) {
        if case .closing = self.state { return }
        self.state = .closing(since: .now())
        self.queuedScans = []
        self.responses = []
        self.responseBytes = 0
        self.socket.sendClose(code, reason: reason)
        self.proceed()
    }
}

extension RPCSession: ServerConnection {
    func checkTimeouts(now: NIODeadline) {
        let limits = self.server.limits
        // While the connection is paused, the server does not read, so it can detect a disconnected client only by
        // writing. Therefore, send a ping every second during a pause.
        let pingInterval = self.limiter.isPaused ? min(limits.pingInterval, .seconds(1)) : limits.pingInterval
        if case .closing(let since) = self.state, now - since > limits.closeTimeout {
            self.closeChannel()
        } else if let unwritableSince, now - unwritableSince > limits.slowReaderTimeout {
            self.server.logger.debug("closing a slow client", metadata: ["connection": "\(self.limiter.id)"])
            self.closeChannel()
        } else if now - self.lastReceived > pingInterval {
            // If the client has not answered the last ping, close the connection. But keep it open while the server
            // does not read from it, because no answer can arrive then.
            if self.isPingSent, self.canHandle {
                self.closeChannel()
            } else {
                self.isPingSent = true
                self.lastReceived = now
                self.socket.sendPing()
            }
        }
    }

    func drain() {
        if case .open = self.state { self.state = .draining }
        self.proceed()
    }

    func abort() { self.close(.goingAway, "the API server is stopping") }

    func closeChannel() { self.limiter.disconnect() }
}
