import HoldfastUtilities
package import HoldfastWire
package import NIOCore
package import NIOSSL
import NIOWebSocket
import Synchronization

/// The error for a call that received no response. The controller may still have executed the call.
package struct RPCCallError: Error, Sendable, Hashable, CustomStringConvertible {
    package enum Code: Sendable, Hashable {
        case connectionClosed
        case timedOut
    }

    package var code: Code
    package var message: String

    package init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    package var description: String { self.message }

    static let connectionClosed = RPCCallError(.connectionClosed, "connection is shut down")
}

/// One JSON-RPC connection to a controller. Any number of threads can make calls at the same time.
///
/// The client does not reconnect. Create a new one after the connection was lost.
package final class RPCClient: Sendable {
    private let channel: any Channel
    private let commands: EventLoopQueue<RPCClientHandler.Command>
    private let lastID = Atomic<UInt64>(0)

    private init(channel: any Channel, commands: EventLoopQueue<RPCClientHandler.Command>) {
        self.channel = channel
        self.commands = commands
    }

    deinit { self.commands.append(.close) }

    /// Connects to a controller.
    ///
    /// - Parameters:
    ///   - ipAddresses: the addresses of `host`. By default, they are looked up.
    ///   - serverName: the name that the controller's certificate must contain. The certificates of all controllers
    ///     contain the default name. With `nil`, the certificate must contain the controller's IP address. `tls` can
    ///     switch off this check.
    ///   - timeout: the time limit for connecting, the TLS handshake and the upgrade together.
    /// - Throws: `RPCConnectError`, also if the task is cancelled.
    package static func connect(
        host: String,
        port: Int,
        ipAddresses: [String]? = nil,
        path: String = "/api",
        tls: NIOSSLContext,
        serverName: String? = "juju-apiserver",
        group: any EventLoopGroup,
        timeout: Duration = .seconds(10)
    ) async throws(RPCConnectError) -> RPCClient {
        let result = FirstResult<RPCClient>()
        let commands = Locked<EventLoopQueue<RPCClientHandler.Command>?>(nil)
        UpgradeClient.connect(
            host: host,
            port: port,
            ipAddresses: ipAddresses,
            path: path,
            protocolName: "websocket",
            tls: tls,
            serverName: serverName,
            group: group,
            timeout: timeout
        ) { channel in
            channel.eventLoop.makeCompletedFuture {
                let handler = RPCClientHandler(eventLoop: channel.eventLoop)
                try handler.socket.install(on: channel, owner: handler)
                commands.withLock { $0 = handler.commands }
            }
        }.whenComplete { connected in
            result.complete(
                connected.flatMap { channel in
                    guard let commands = commands.withLock({ $0 }) else {
                        return .failure(ChannelError.alreadyClosed)
                    }
                    return .success(RPCClient(channel: channel, commands: commands))
                }
            )
        }
        do {
            return try await withTaskCancellationHandler {
                try await result.value()
            } onCancel: {
                // Cancelling ends only the wait, and the attempt to connect continues. If the attempt succeeds later,
                // nothing retains the new client, so it is deallocated, which closes the connection.
                result.complete(.failure(RPCConnectError(.cancelled, "\(host): the connection attempt was cancelled")))
            }
        } catch {
            throw RPCConnectError(connecting: host, cause: error)
        }
    }

    /// Sends a call and waits for the response.
    ///
    /// - Throws: `RPCFailure` if the controller answers with an error. `RPCCallError` if the connection is closed or
    ///   the time limit passes before a response arrives. `CancellationError` if the task is cancelled. After an
    ///   `RPCCallError` or a `CancellationError`, the controller may still have executed the call.
    package func call(
        facade: String,
        version: Int,
        method: String,
        params: JSONValue = [:],
        timeout: Duration = .seconds(30)
    ) async throws -> JSONValue {
        try Task.checkCancellation()
        let request = RPCRequest(id: self.nextID(), facade: facade, version: version, method: method, params: params)
        let result = FirstResult<JSONValue>()
        return try await withTaskCancellationHandler {
            self.begin(request, timeout: timeout, mayWait: false) { result.complete($0) }
            return try await result.value()
        } onCancel: {
            if result.complete(.failure(CancellationError())) { self.commands.append(.forget(request.id)) }
        }
    }

    /// Sends a call without waiting for the response.
    ///
    /// - Parameter completion: called exactly once, with the response or with the error that `call` would throw. It
    ///   must not block, because it usually runs on the connection's event loop. But if the connection is already
    ///   closed, it runs on the current thread before this method returns.
    ///
    /// If `mayWait` is true, the call can be delayed for up to 50 ms, so that it shares one write with other such
    /// calls. The server then wakes up only once for all of them. The first such call after a quiet period is not
    /// delayed, and a call without `mayWait` sends all delayed calls at once.
    package func begin(
        facade: String,
        version: Int,
        method: String,
        params: JSONValue = [:],
        timeout: Duration = .seconds(30),
        mayWait: Bool = false,
        completion: @escaping @Sendable (Result<JSONValue, any Error>) -> Void
    ) {
        let request = RPCRequest(id: self.nextID(), facade: facade, version: version, method: method, params: params)
        self.begin(request, timeout: timeout, mayWait: mayWait, completion: completion)
    }

    private func nextID() -> UInt64 { self.lastID.add(1, ordering: .relaxed).newValue }

    private func begin(
        _ request: RPCRequest,
        timeout: Duration,
        mayWait: Bool,
        completion: @escaping @Sendable (Result<JSONValue, any Error>) -> Void
    ) {
        var message = ByteBuffer()
        message.reserveCapacity(256)
        message.writeJSON { $0.writeMessage(request) }
        let deadline = NIODeadline.now() + TimeAmount(timeout)
        let call = RPCClientHandler.Call(
            id: request.id,
            message: message,
            deadline: deadline,
            mayWait: mayWait,
            completion: completion
        )
        if !self.commands.append(.call(call)) { completion(.failure(RPCCallError.connectionClosed)) }
    }

    /// Whether the connection is open. It can close at any time after this check.
    package var isOpen: Bool { self.channel.isActive }

    /// A future that completes when the connection is closed by either side.
    package var closeFuture: EventLoopFuture<Void> { self.channel.closeFuture }

    /// Closes the connection and waits until it is closed. Calls without a response fail with an `RPCCallError`.
    package func close() async {
        self.commands.append(.close)
        // Ignore errors, because this future never fails.
        try? await self.channel.closeFuture.get()
    }
}

/// The client's end of a WebSocket. It sends calls, matches responses to them, and enforces their time limits.
///
/// All its state is used only on the channel's event loop. One timer is used for the deadlines of all calls.
final class RPCClientHandler: ChannelInboundHandler {
    typealias InboundIn = Never

    struct Call: Sendable {
        var id: UInt64
        var message: ByteBuffer
        var deadline: NIODeadline
        var mayWait: Bool
        /// Receives the result of the call, on any thread. Called exactly once, unless the call is cancelled.
        var completion: @Sendable (Result<JSONValue, any Error>) -> Void

        func fail() { self.completion(.failure(RPCCallError.connectionClosed)) }
    }

    enum Command: Sendable {
        case call(Call)
        /// Ignore the response to the call with this id.
        case forget(UInt64)
        case close
    }

    /// The maximum size of a response, in bytes. Lists of leases can be long.
    private static let maximumBytes = 16 << 20
    /// The shortest time between two batches of calls that may be delayed (`Call.mayWait`).
    private static let batchInterval = TimeAmount.milliseconds(50)

    let socket = WebSocket(role: .client, messageBytes: maximumBytes, framesPerMessage: 4_096)
    private var calls: [UInt64: Call] = [:]
    private var context: ChannelHandlerContext?
    private var timer: Scheduled<Void>?
    private var timerDeadline = NIODeadline.distantFuture
    private var isClosing = false
    /// The earliest time at which the next batch of delayed calls (`Call.mayWait`) is sent, unless an urgent call sends
    /// them sooner.
    private var nextBatch = NIODeadline.distantPast
    private var isBatchScheduled = false
    private let eventLoop: any EventLoop
    /// Passes commands from other threads to the event loop. The queue retains this handler until the connection is
    /// closed.
    private(set) lazy var commands = EventLoopQueue<Command>(
        eventLoop: self.eventLoop,
        deliver: { [handler = NIOLoopBound(self, eventLoop: self.eventLoop)] in handler.value.execute($0) }
    )

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.connectionClosed() }

    func channelInactive(context: ChannelHandlerContext) {
        self.connectionClosed()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func connectionClosed() {
        guard self.context != nil else { return }
        self.context = nil
        self.timer?.cancel()
        self.timer = nil
        for case .call(let call) in self.commands.close() { call.fail() }
        let calls = self.calls
        self.calls = [:]
        for call in calls.values { call.fail() }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        do throws(WebSocketViolation) {
            while let event = try self.socket.next() {
                switch event {
                case .text(let message): self.receive(message)
                case .keepAlive: break
                case .close:
                    self.close(.normalClosure, "")
                    self.context?.close(promise: nil)
                }
            }
        } catch {
            self.close(error.code, error.reason)
        }
    }

    private func receive(_ message: ByteBuffer) {
        let limits = JSONLimits(maximumBytes: Self.maximumBytes)
        guard let message = try? RPCMessage.parse(message, limits: limits), !message.isRequest else {
            self.close(.protocolError, "not a response")
            return
        }
        // The call is no longer in `calls` if it has timed out or was cancelled.
        self.calls.removeValue(forKey: message.request.id)?.completion(message.result.mapError { $0 as any Error })
    }

    // MARK: Commands

    private func execute(_ commands: [Command]) {
        guard let context = self.context else {
            for case .call(let call) in commands { call.fail() }
            return
        }
        var isUrgent = false
        for command in commands {
            switch command {
            case .call(let call) where self.isClosing: call.fail()
            case .call(let call):
                self.calls[call.id] = call
                self.socket.write(call.message)
                self.startTimer(call.deadline, context: context)
                if !call.mayWait { isUrgent = true }
            case .forget(let id): self.calls[id] = nil
            case .close: self.close(.normalClosure, "")
            }
        }
        if isUrgent { self.socket.flush() } else { self.sendBatchWhenDue() }
    }

    private func sendBatchWhenDue() {
        guard self.socket.hasUnsentBytes, !self.isBatchScheduled else { return }
        guard self.eventLoop.now < self.nextBatch else {
            self.nextBatch = self.eventLoop.now + Self.batchInterval
            return self.socket.flush()
        }
        self.isBatchScheduled = true
        self.eventLoop.assumeIsolated().scheduleTask(deadline: self.nextBatch) {
            self.isBatchScheduled = false
            self.sendBatchWhenDue()
        }
    }

    private func startTimer(_ deadline: NIODeadline, context: ChannelHandlerContext) {
        guard deadline < self.timerDeadline else { return }
        self.timer?.cancel()
        self.timerDeadline = deadline
        self.timer = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            guard let context = self.context else { return }
            self.timerDeadline = .distantFuture
            let now = NIODeadline.now()
            for call in self.calls.values where call.deadline <= now {
                self.calls[call.id] = nil
                call.completion(.failure(RPCCallError(.timedOut, "no answer in time")))
            }
            if let next = self.calls.values.map(\.deadline).min() { self.startTimer(next, context: context) }
        }
    }

    /// Sends a close frame. If the server does not close the connection within one second, this client closes it.
    private func close(_ code: WebSocketErrorCode, _ reason: String) {
        guard !self.isClosing, let context = self.context else { return }
        self.isClosing = true
        self.socket.sendClose(code, reason: reason)
        context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { self.context?.close(promise: nil) }
    }
}
