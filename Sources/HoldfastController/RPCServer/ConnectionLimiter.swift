import DequeModule
import NIOCore

/// Pauses a connection whose client has not logged in, while the client's IP address exceeds its rate limit
/// (`ClientBudget`). This handler comes before the TLS handler, so that it also delays the TLS handshake. Use it only
/// on the channel's event loop.
final class ConnectionLimiter: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Never

    /// The event that the following handlers in the pipeline receive when the rate limit no longer pauses the
    /// connection.
    struct Resumed {}

    /// When an account exceeds its memory limit, only connections that use more than this many bytes are closed.
    private static let smallMemory = 64 << 10

    let id: UInt64
    /// The client's IP address.
    private(set) var address: String
    /// The bytes received so far from a trusted load balancer, while its `ProxyHeader` is incomplete. Otherwise nil.
    private var proxyBytes: ByteBuffer?
    private(set) var isLoggedIn = false
    private(set) var group: ConnectionGroup?
    /// When the TLS handler received its first bytes.
    private(set) var handshakeStart: NIODeadline?
    /// Whether the latest read returned the maximum number of bytes, which means that the socket probably has more.
    private(set) var hasUnreadBytes = false
    private let server: ServerContext
    private var context: ChannelHandlerContext?
    /// The two rate limits that apply until the client logs in. The first is for the client's IP address, and the
    /// second is shared by all addresses. Work is charged to the shared limit only after the client has waited as long
    /// as the limit of its address requires. So a client that exceeds its own limit cannot use up the shared one.
    private var budgets: [ClientBudget] = []
    private var pause: (timer: Scheduled<Void>, budget: ClientBudget, bytes: Int)?
    /// The work that has not been charged to the rate limits in `budgets` yet, in bytes. The value is negative after
    /// the TLS handshake was charged, because that charge includes an advance payment for the first requests.
    private var unpaidBytes = 0
    private var hasReceived = false
    private var delayed = Deque<ByteBuffer>()
    private var isReadPostponed = false
    private var memory = 0

    init(server: ServerContext, id: UInt64, address: String) {
        self.server = server
        self.id = id
        self.address = address
        if server.limits.trustedProxies.contains(String(address.trimmingPrefix("::ffff:"))) {
            self.proxyBytes = ByteBuffer()
        }
    }

    var isPaused: Bool { self.pause != nil }

    private var hasBudget: Bool { !self.budgets.isEmpty }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        self.register(context)
    }

    private func register(_ context: ChannelHandlerContext) {
        let (limiter, eventLoop) = (NIOLoopBound(self, eventLoop: context.eventLoop), context.eventLoop)
        self.budgets = self.server.anonymous.add(self.id, from: self.address, loggedIn: self.server.loggedInCount) {
            eventLoop.execute { limiter.value.disconnect() }
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        _ = self.setMemory(0)
        let pause = self.pause.take()
        pause?.timer.cancel()
        if self.isLoggedIn {
            self.server.loggedOut()
        } else {
            // The connection closed during a pause, so refund the work that was charged but never done. Otherwise many
            // short connections could use up the budget of their IP address for a long time.
            if let pause { pause.budget.refund(pause.bytes) }
            self.server.anonymous.remove(self.id, from: self.address)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if self.proxyBytes != nil { return self.readProxyHeader(Self.unwrapInboundIn(data), context) }
        let bytes = Self.unwrapInboundIn(data)
        self.hasUnreadBytes = bytes.readableBytes == HTTPServer.receiveBuffers.maximum
        guard self.hasBudget || self.isPaused else { return context.fireChannelRead(data) }
        if !exchange(&self.hasReceived, with: true) {
            self.charge(ClientBudget.connectionBytes)
            self.unpaidBytes = -ClientBudget.connectionBytes
        }
        self.charge(max(bytes.readableBytes, ClientBudget.readBytes))
        if self.isPaused { self.delayed.append(bytes) } else { self.pass(bytes, context) }
    }

    private func pass(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        if self.handshakeStart == nil {
            self.handshakeStart = .now()
            self.server.anonymous.beginHandshake(self.id, from: self.address)
        }
        context.fireChannelRead(NIOAny(bytes))
    }

    private func readProxyHeader(_ more: ByteBuffer, _ context: ChannelHandlerContext) {
        var bytes = self.proxyBytes.take() ?? ByteBuffer()
        bytes.writeImmutableBuffer(more)
        switch ProxyHeader(reading: &bytes) {
        case .incomplete: self.proxyBytes = bytes
        case .invalid: self.disconnect()
        case .client(let address):
            self.server.anonymous.remove(self.id, from: self.address)
            self.address = address ?? self.address
            self.register(context)
            if bytes.readableBytes > 0 { self.channelRead(context: context, data: NIOAny(bytes)) }
        }
    }

    func read(context: ChannelHandlerContext) {
        if self.isPaused { self.isReadPostponed = true } else { context.read() }
    }

    // MARK: Limits

    /// Charges `bytes` of work to the client's rate limits, which may pause the connection. The caller must not start
    /// further work while `isPaused` is true.
    func charge(_ bytes: Int) {
        guard self.hasBudget else { return }
        self.unpaidBytes += bytes
        guard !self.isPaused, self.unpaidBytes > 0 else { return }
        self.pay(exchange(&self.unpaidBytes, with: 0), to: self.budgets[...])
    }

    private func pay(_ bytes: Int, to budgets: ArraySlice<ClientBudget>) {
        guard let budget = budgets.first else { return }
        let delay = budget.charge(bytes)
        guard delay > .zero else { return self.pay(bytes, to: budgets.dropFirst()) }
        self.wait(for: budget, delay, bytes: bytes, thenPay: budgets.dropFirst())
    }

    /// Pauses the connection for `delay`, which the rate limit `budget` requires. Then charges `bytes` to the rate
    /// limits in `others`. The pause can end early, because `budget` gets a refund whenever one of its clients logs in.
    /// So this method recomputes the remaining delay every 100 ms.
    private func wait(for budget: ClientBudget, _ delay: Duration, bytes: Int, thenPay others: ArraySlice<ClientBudget>)
    {
        guard let context = self.context else { return }
        let (step, refunded) = (min(delay, .milliseconds(100)), budget.refundedTime)
        let timer = context.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(step)) {
            let rest = delay - step - (budget.refundedTime - refunded)
            guard rest <= .zero else { return self.wait(for: budget, rest, bytes: bytes, thenPay: others) }
            self.pause = nil
            self.pay(bytes, to: others)
            self.charge(0)
            if !self.isPaused { self.resume(context) }
        }
        self.pause = (timer, budget, bytes)
    }

    private func resume(_ context: ChannelHandlerContext) {
        let isReadPostponed = exchange(&self.isReadPostponed, with: false)
        let hasBytes = !self.delayed.isEmpty
        while let bytes = self.delayed.popFirst() { self.pass(bytes, context) }
        if hasBytes { context.fireChannelReadComplete() }
        context.fireUserInboundEventTriggered(Resumed())
        // Resume reading through the channel and not through `context`, so that the read request passes all handlers.
        // Another handler may have paused reading in the meantime, and must be able to hold the request back.
        if isReadPostponed { context.channel.read() }
    }

    /// Records that the client has logged in, so that the limits for anonymous clients no longer apply. From now on,
    /// the connection's memory counts towards `group`.
    func logIn(group: ConnectionGroup?) {
        guard self.context != nil, !exchange(&self.isLoggedIn, with: true) else { return }
        self.server.anonymous.remove(self.id, from: self.address)
        self.server.loggedIn()
        for budget in exchange(&self.budgets, with: []) { budget.refundLogin() }
        self.group = group
    }

    /// Records how much memory the connection uses for requests and responses. Returns false if the connection must be
    /// closed, because its account uses too much.
    func setMemory(_ bytes: @autoclosure () -> Int) -> Bool {
        guard let group = self.group else { return true }
        let bytes = bytes()
        return group.addMemory(bytes - exchange(&self.memory, with: bytes)) || bytes <= Self.smallMemory
    }

    /// Closes the socket immediately. Closing the channel would first wait for the client to end the TLS session.
    func disconnect() { self.context?.close(promise: nil) }
}
