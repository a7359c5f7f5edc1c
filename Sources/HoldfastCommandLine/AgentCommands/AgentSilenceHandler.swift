import NIOCore

/// Prints a notice when an agent is silent, and fails the connection if it stays silent.
///
/// It adds up intervals without data instead of reading the clock. So if the command itself is paused, for example by
/// Ctrl-Z, the whole pause counts as at most one interval.
final class AgentSilenceHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let path: String
    private let limit: TimeAmount
    private let notify: (String) -> Void
    private var silence: TimeAmount = .zero

    private var interval: TimeAmount { min(self.limit, .seconds(10)) }

    private init(path: String, limit: TimeAmount, notify: @escaping (String) -> Void) {
        (self.path, self.limit, self.notify) = (path, limit, notify)
    }

    /// Returns the handlers for a connection to the agent at `path`.
    static func handlers(path: String, limit: TimeAmount, notify: @escaping (String) -> Void) -> [any ChannelHandler] {
        let handler: Self = .init(path: path, limit: limit, notify: notify)
        return [IdleStateHandler(readTimeout: handler.interval), handler]
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.silence = .zero
        context.fireChannelRead(data)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is IdleStateHandler.IdleStateEvent else { return context.fireUserInboundEventTriggered(event) }
        self.silence += self.interval
        if self.silence >= self.limit {
            context.fireErrorCaught(
                CommandError("the agent at \(self.path) does not respond, but may still apply a change: see its log")
            )
        } else if self.silence == self.interval {
            self.notify("waiting for the agent to respond")
        }
    }
}
