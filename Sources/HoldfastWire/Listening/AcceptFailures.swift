import Glibc
package import Logging
import NIOCore
package import NIOPosix

extension ServerBootstrap {
    /// Makes the server pause if it cannot accept a connection, usually because the process has too many open files.
    /// Otherwise it would try again immediately and keep a core busy. Logs one warning, and another one only after a
    /// minute without failures.
    package func pausingAfterFailedAccepts(logger: Logger) -> Self {
        self.serverChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(AcceptFailureHandler(logger: logger))
            }
        }
    }
}

/// Stops accepting connections for a moment after a failed accept, by turning `autoRead` off. SwiftNIO's
/// `AcceptBackoffHandler` is not enough, because it delays only the next read request. The read request that has failed
/// would stay active until a connection is accepted.
private final class AcceptFailureHandler: ChannelInboundHandler {
    typealias InboundIn = any Channel

    private let logger: Logger
    private var silentUntil = NIODeadline.now()

    init(logger: Logger) { self.logger = logger }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let code = (error as? IOError)?.errnoCode else { return context.fireErrorCaught(error) }
        guard code != ECONNABORTED else { return }
        if exchange(&self.silentUntil, with: .now() + .minutes(1)) <= .now() {
            let remedy = code == EMFILE ? ": raise LimitNOFILE= or the hard limit of ulimit -n" : ""
            self.logger.warning("new connections have to wait (\(String(cString: strerror(code))))\(remedy)")
        }
        let channel = context.channel
        try? channel.syncOptions?.setOption(.autoRead, value: false)
        context.eventLoop.scheduleTask(in: .milliseconds(250)) {
            try channel.syncOptions?.setOption(.autoRead, value: true)
        }
    }
}
