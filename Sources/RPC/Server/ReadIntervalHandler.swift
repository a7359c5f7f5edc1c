import NIOCore

/// Reads a connection once in each interval, and not whenever bytes arrive. Must be the first handler of the pipeline.
///
/// Waking a thread and reading from a socket costs more than handling a small request. All connections with the same interval are
/// read at the same time, so their requests share one wake-up. Each server uses a different time within the interval, because servers on one
/// machine would otherwise occupy all its processors at once and delay other requests.
///
/// The handler pauses only while the client is *steady*: it keeps sending requests although it gets no responses. Pauses would lower
/// the throughput of a client that waits for responses before it sends more.
final class ReadIntervalHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = NIOAny

    /// A client becomes steady if it sends more after a request has waited for this long without any response.
    private static let unansweredTime = TimeAmount.milliseconds(40)
    /// How long the client then counts as steady.
    private static let steadyTime = TimeAmount.milliseconds(250)
    /// A read of at least this many bytes prevents pauses for `busyTime`. A client that sends so much may have reached its limit for
    /// unanswered requests. If several connections share that limit, the pauses themselves would make the client seem steady.
    private static let busyBytes = 4 << 10
    private static let busyTime = TimeAmount.seconds(2)

    /// Zero prevents pauses.
    var interval: TimeAmount
    /// When the handler reads, in thousandths of the interval.
    private let phase: UInt64
    private var pause: Scheduled<Void>?
    private var isReadPostponed = false
    /// The time of the first read after the latest response.
    private var unansweredSince: NIODeadline?
    private var steadyUntil = NIODeadline.distantPast
    private var busyUntil = NIODeadline.distantPast

    init(interval: TimeAmount, serverNumber: UInt64) {
        self.interval = interval
        // Multiples of the golden ratio are spread almost evenly for any number of servers.
        self.phase = serverNumber % 1_000 * 618 % 1_000
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.pause.take()?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let now = context.eventLoop.now
        let since = self.unansweredSince ?? now
        self.unansweredSince = since
        if now - since >= Self.unansweredTime { self.steadyUntil = now + Self.steadyTime }
        if Self.unwrapInboundIn(data).readableBytes >= Self.busyBytes { self.busyUntil = now + Self.busyTime }
        // After a read that has filled its buffer, the socket probably has more bytes. A pause would then limit the throughput.
        let mayPause = now >= self.busyUntil && now < self.steadyUntil && Self.unwrapInboundIn(data).writableBytes > 0
        // Pass the bytes on first, because a request can change the interval.
        context.fireChannelRead(data)
        guard mayPause, self.pause == nil, self.interval > .zero else { return }
        let interval = UInt64(self.interval.nanoseconds)
        let elapsed = (now.uptimeNanoseconds + interval - interval * self.phase / 1_000) % interval
        let end = now + .nanoseconds(Int64(interval - elapsed))
        self.pause = context.eventLoop.assumeIsolated().scheduleTask(deadline: end) {
            self.pause = nil
            // Ask all handlers again, because they may have stopped reading in the meantime.
            if exchange(&self.isReadPostponed, with: false) { context.channel.read() }
        }
    }

    func read(context: ChannelHandlerContext) {
        if self.pause == nil { context.read() } else { self.isReadPostponed = true }
    }

    func flush(context: ChannelHandlerContext) {
        self.unansweredSince = nil
        context.flush()
    }
}
