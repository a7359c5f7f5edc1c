import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

/// A connection to a controller. After a failure it connects to the next controller.
///
/// Use the connection only on the event loop of its `LoadLoop`.
final class LoadConnection {
    enum State: Sendable, Hashable {
        case closed
        /// The connection waits in `LoadLoop.connectQueue`, because as many connection attempts as `--dials` allows are
        /// already in progress.
        case queued
        case connecting, loggingIn, open
    }

    let index: Int32
    private let loop: LoadLoop
    /// The name with which the connection logs in, including the prefix for the kind of account, such as `user-admin`.
    private let account: String
    private(set) var state = State.closed
    /// The index of the controller to connect to next. It increases after each failure. After the last controller, the
    /// connection tries the first one again.
    private var controller: Int
    private var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(2))
    private var timerGeneration: UInt32 = 0
    private var handler: Handler?

    var calls = PendingCalls()
    /// When the last message arrived.
    var lastMessageTime = Instant(nanoseconds: 0)
    /// Whether `LoadLoop` will call `flush` when it has finished handling the current events.
    var needsFlush = false

    /// Creates a closed connection. `controller` is the index of the controller that it connects to first. Use
    /// different numbers for different connections, so that they are distributed among the controllers.
    init(_ index: Int32, loop: LoadLoop, account: String, controller: Int) {
        self.index = index
        self.loop = loop
        self.account = account
        self.controller = controller
    }

    var isOpen: Bool { self.state == .open }

    /// Whether to send pings. This is true for simulated Juju units, because controllers close a unit's connection if
    /// it sends no pings.
    private var sendsPings: Bool { self.account.hasPrefix("unit-") }

    // MARK: Connecting

    /// Opens the connection. If as many connection attempts as `--dials` allows are already in progress, this
    /// connection waits in a queue first.
    func connect(now: Instant) {
        guard self.state == .closed else { return }
        self.state = .queued
        self.loop.connectQueue.append(self)
        self.loop.connectNext()
    }

    /// Starts an attempt to connect. Only `LoadLoop.connectNext()` may call this method.
    func startConnecting() {
        self.state = .connecting
        let target = self.loop.target
        let address = target.controllers[self.controller % target.controllers.count]
        let handler = Handler(self)
        self.handler = handler
        let bound = NIOLoopBound((self, handler), eventLoop: self.loop.eventLoop)
        UpgradeClient.connect(
            host: address.host,
            port: address.port,
            path: target.path,
            protocolName: "websocket",
            tls: target.tls,
            serverName: target.serverName,
            group: self.loop.eventLoop,
            timeout: Self.connectTimeout
        ) { channel in
            channel.eventLoop.makeCompletedFuture {
                try bound.value.1.socket.install(on: channel, owner: bound.value.1)
            }
        }.whenComplete { result in
            let (connection, handler) = bound.value
            switch result {
            case .success where connection.handler === handler: connection.logIn(now: .now)
            // The connection has already abandoned this attempt, so close the channel that the attempt has opened.
            case .success(let channel): channel.close(promise: nil)
            case .failure(let error) where connection.handler === handler: connection.failed("\(error)", now: .now)
            case .failure: break
            }
        }
    }

    private static let connectTimeout = Duration.seconds(20)

    private func logIn(now: Instant) {
        self.state = .loggingIn
        let parameters: JSONValue = [
            "auth-tag": .string(self.account), "credentials": .string(self.loop.target.token), "nonce": "",
            "macaroons": [], "brief-results": true,
        ]
        self.send(.login, "Admin", version: 3, "Login", parameters, timeout: TimeAmount(Self.connectTimeout), now: now)
        self.loop.flush(now)
    }

    func loggedIn(now: Instant) {
        guard self.state == .loggingIn else { return }
        self.state = .open
        self.backoff.reset()
        self.loop.openConnections += 1
        self.loop.connectionAttemptEnded()
        if self.sendsPings { self.schedule(at: now + Self.pingInterval) }
        self.loop.workload?.connectionOpened(self, now: now)
    }

    /// Handles a failed attempt to connect or to log in. Schedules another attempt.
    func failed(_ reason: String, now: Instant) {
        guard self.state == .connecting || self.state == .loggingIn else { return }
        self.loop.lastConnectFailure = reason
        self.closeChannel()
        // Discard the login, which is the only call that can be unanswered here.
        _ = self.calls.removeAll()
        self.loop.connectionAttemptEnded()
        self.reconnect(after: self.backoff.next(), now: now)
        self.loop.flush(now)
    }

    private func reconnect(after delay: Duration, now: Instant) {
        self.state = .closed
        self.controller += 1
        self.schedule(at: now + TimeAmount(delay))
    }

    // MARK: Using the connection

    /// Calls an API method. `facade` is the name of the group to which the method belongs.
    ///
    /// This method creates a JSON value for each call, which is slow. So it is only used for rare calls: logins, pings
    /// and the calls of `JujuWorkload`.
    ///
    /// - Returns: false if the call was not sent, because the connection is not open.
    @discardableResult
    func send(
        _ operation: LoadOperation,
        _ facade: String,
        version: Int64,
        _ method: String,
        _ parameters: JSONValue,
        timeout: TimeAmount,
        now: Instant
    ) -> Bool {
        let call = Call(operation: operation, owner: self.index, due: now, sent: now, deadline: now + timeout)
        let id = self.loop.send(call, on: self) { id, message in
            let request: JSONValue = [
                "request-id": .int(Int64(id)), "type": .string(facade), "version": .int(version),
                "request": .string(method), "params": parameters,
            ]
            message.writeJSON(request)
        }
        return id != nil
    }

    private static let pingInterval = TimeAmount.seconds(60)

    private func schedule(at due: Instant) {
        self.timerGeneration &+= 1
        self.loop.schedule(.connection, self.index, generation: self.timerGeneration, at: due)
    }

    func timerFired(generation: UInt32, now: Instant) {
        guard generation == self.timerGeneration else { return }
        switch self.state {
        case .closed: self.connect(now: now)
        case .open:
            self.send(.ping, "Pinger", version: 1, "Ping", [:], timeout: .seconds(30), now: now)
            self.schedule(at: now + Self.pingInterval)
        case .queued, .connecting, .loggingIn: break
        }
    }

    /// Sends a message, at the latest with the next `flush`.
    func write(_ message: ByteBuffer) { self.handler?.socket.write(message) }

    func flush() {
        self.needsFlush = false
        self.handler?.socket.flush()
    }

    // MARK: Closing

    /// Closes a broken connection, and schedules an attempt to connect to the next controller.
    func drop(now: Instant) {
        self.handler?.close()
        self.lost(now: now)
    }

    fileprivate func lost(now: Instant) {
        guard self.state == .open else { return self.failed("the connection was closed", now: now) }
        self.loop.openConnections -= 1
        // Mark the connection as closed before failing its calls. The workload may repeat a failed call immediately,
        // and must then choose another connection.
        self.reconnect(after: self.backoff.delay(afterFailures: 1), now: now)
        self.closeChannel()
        let calls = self.calls.removeAll()
        for call in calls { self.loop.fail(call, .connectionLost, now: now) }
        self.loop.flush(now)
    }

    private func closeChannel() {
        self.handler?.close()
        self.handler = nil
    }
}

extension LoadConnection {
    /// Receives and sends the messages of one network channel. It is the last handler in the channel's pipeline.
    ///
    /// Each attempt to connect creates a new handler. So the connection can ignore late events of an earlier channel.
    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = Never

        private let connection: LoadConnection
        /// `nil` until the channel is set up, and after it was closed from either end.
        private var context: ChannelHandlerContext?
        /// Accepts messages of up to 1 MiB, because the response to a bulk call can contain a thousand results.
        let socket = WebSocket(role: .client, messageBytes: 1 << 20, framesPerMessage: 1_024)

        init(_ connection: LoadConnection) { self.connection = connection }

        func handlerAdded(context: ChannelHandlerContext) { self.context = context }

        func handlerRemoved(context: ChannelHandlerContext) { self.ended() }

        func channelInactive(context: ChannelHandlerContext) {
            self.ended()
            context.fireChannelInactive()
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

        func channelReadComplete(context: ChannelHandlerContext) {
            defer { self.connection.loop.flush(.now) }
            let now = Instant.now
            do throws(WebSocketViolation) {
                // If a message has caused the connection to be closed, ignore the messages after it.
                while self.context != nil, let event = try self.socket.next() {
                    switch event {
                    case .text(let message): self.connection.loop.received(message, on: self.connection, now: now)
                    case .keepAlive: break
                    case .close: context.close(promise: nil)
                    }
                }
            } catch {
                context.close(promise: nil)
            }
        }

        func close() {
            guard let context = self.context else { return }
            self.context = nil
            context.close(promise: nil)
        }

        private func ended() {
            guard self.context != nil else { return }
            self.context = nil
            self.connection.lost(now: .now)
        }
    }
}
