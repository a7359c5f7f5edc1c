import NIOCore

/// Reads a connection once in each interval, and not whenever bytes arrive. Must be the first handler of the pipeline.
///
/// Waking a thread and reading from a socket costs more than handling a small request. All connections with the same interval are
/// read at the same time, so their requests share one wake-up.
final class ReadIntervalHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Never

    private let interval: TimeAmount
    private var pause: Scheduled<Void>?
    private var isReadPostponed = false

    init(interval: TimeAmount) { self.interval = interval }

    func handlerRemoved(context: ChannelHandlerContext) { self.pause.take()?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // After a read that has filled its buffer, the socket probably has more bytes. A pause would then limit the throughput.
        if self.pause == nil, Self.unwrapInboundIn(data).writableBytes > 0 {
            let interval = UInt64(self.interval.nanoseconds)
            let end = NIODeadline.uptimeNanoseconds((context.eventLoop.now.uptimeNanoseconds / interval + 1) * interval)
            self.pause = context.eventLoop.assumeIsolated().scheduleTask(deadline: end) {
                self.pause = nil
                // Ask all handlers again, because they may have stopped reading in the meantime.
                if exchange(&self.isReadPostponed, with: false) { context.channel.read() }
            }
        }
        context.fireChannelRead(data)
    }

    func read(context: ChannelHandlerContext) {
        if self.pause == nil { context.read() } else { self.isReadPostponed = true }
    }
}
