package import NIOCore

/// The handlers that encode and decode HTTP on a connection, until the connection is upgraded to another protocol.
package struct HTTPCodec {
    package let encoder: any RemovableChannelHandler
    package let decoder: any RemovableChannelHandler
    /// The handler that passes the received bytes to `decoder` in small pieces. Nil in a client.
    package var splitter: InputSplitter?

    package init(
        encoder: any RemovableChannelHandler,
        decoder: any RemovableChannelHandler,
        splitter: InputSplitter? = nil
    ) {
        self.encoder = encoder
        self.decoder = decoder
        self.splitter = splitter
    }

    /// Replaces the HTTP handlers of a connection with the handlers of another protocol, which `configure` must add.
    /// The removed handlers are those of this codec and `context.handler`.
    ///
    /// Call this on the event loop, after the last HTTP message has been written. The new handlers may write
    /// immediately. They also receive all bytes that the other end sends after its last HTTP message.
    package func replace(
        context: ChannelHandlerContext,
        configure: @escaping (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<Void> {
        let pipeline = context.pipeline.syncOperations
        let remainder = RemainderHandler()
        do {
            try pipeline.addHandler(remainder, position: .after(self.decoder))
        } catch {
            return context.eventLoop.makeFailedFuture(error)
        }
        pipeline.removeHandler(self.encoder, promise: nil)
        // Remove the decoder before the new handlers are added. In a client, the decoder also inspects every outgoing
        // message and expects it to be HTTP.
        return pipeline.removeHandler(self.decoder).assumeIsolated().flatMap {
            let configured = configure(context.channel)
            if let splitter = self.splitter { pipeline.removeHandler(splitter, promise: nil) }
            pipeline.removeHandler(context: context, promise: nil)
            pipeline.removeHandler(remainder, promise: nil)
            return configured
        }.nonisolated()
    }
}

/// Passes received bytes to the HTTP decoder in pieces of 1 KiB. While `isDropping` is true, discards the bytes
/// instead.
///
/// The decoder always parses everything that it receives. One TLS record can contain 600 requests, and parsing them all
/// would block the event loop for milliseconds. Small pieces let the server stop earlier.
package final class InputSplitter: ChannelInboundHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer

    package var isDropping = false

    package init() {}

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = Self.unwrapInboundIn(data)
        while !self.isDropping, bytes.readableBytes > 0,
            let piece = bytes.readSlice(length: min(bytes.readableBytes, 1_024))
        {
            context.fireChannelRead(NIOAny(piece))
        }
    }
}

/// Stores the bytes that arrive while the other handlers are being replaced. When this handler is removed, it passes
/// the bytes on to the new handlers.
private final class RemainderHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = NIOAny

    private var received: [NIOAny] = []

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { self.received.append(data) }

    func removeHandler(context: ChannelHandlerContext, removalToken: ChannelHandlerContext.RemovalToken) {
        for data in self.received { context.fireChannelRead(data) }
        if !self.received.isEmpty { context.fireChannelReadComplete() }
        context.leavePipeline(removalToken: removalToken)
    }
}
