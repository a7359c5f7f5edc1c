import CServerTLS
import NIOCore
import NIOSSL

/// Passes the bytes of one connection through BoringSSL. Use it only on the channel's event loop.
///
/// Unlike `NIOSSLServerHandler`, it keeps no buffers between events. An idle connection then needs 10 kB instead of 27 kB.
final class ServerTLSHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum State {
        case handshaking, open
        /// The server has ended its side of the session, and discards what the client still sends. If it closed the socket now,
        /// the kernel could reset the connection, and the client would lose the last response.
        case closing
        case closed
    }

    /// How long the server waits for the client to end its side of the session.
    static let closeTimeout = TimeAmount.seconds(5)

    private let tls: OpaquePointer
    private var state = State.handshaking
    private var closeTimer: Scheduled<Void>?

    init(_ context: ServerTLSContext) throws(ServerTLSError) {
        let tls = holdfast_tls_new(context.pointer) { buffer, bytes, count in
            buffer.assumingMemoryBound(to: ByteBuffer.self).pointee
                .writeBytes(UnsafeRawBufferPointer(start: bytes, count: count))
        }
        guard let tls else { throw .take() }
        self.tls = tls
    }

    deinit { holdfast_tls_free(self.tls) }

    func channelInactive(context: ChannelHandlerContext) {
        self.state = .closed
        self.closeTimer.take()?.cancel()
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.state != .closed else { return }
        let input = Self.unwrapInboundIn(data)
        var failure: (any Error)?
        var ciphertext = ByteBuffer()
        let plaintext = ByteBuffer(capacity: input.readableBytes) { plaintext in
            let isValid = withUnsafeMutablePointer(to: &ciphertext) { ciphertext in
                input.withUnsafeReadableBytes {
                    holdfast_tls_receive(self.tls, $0.baseAddress, $0.count, plaintext, ciphertext)
                }
            }
            if !isValid { failure = ServerTLSError.take() }
        }
        if ciphertext.readableBytes > 0 { context.writeAndFlush(Self.wrapOutboundOut(ciphertext), promise: nil) }
        do {
            if let failure { throw failure }
            if self.state == .handshaking, holdfast_tls_is_established(self.tls) { try self.open(context) }
        } catch {
            self.state = .closed
            context.fireErrorCaught(error)
            return context.close(promise: nil)
        }
        if self.state == .open, plaintext.readableBytes > 0 { context.fireChannelRead(Self.wrapInboundOut(plaintext)) }
        guard holdfast_tls_is_closed_by_client(self.tls) else { return }
        self.endSession(context)
        context.close(promise: nil)
    }

    private func open(_ context: ChannelHandlerContext) throws {
        self.state = .open
        let der = ByteBuffer(capacity: 0) { holdfast_tls_client_certificate(self.tls, $0) }
        guard der.readableBytes > 0 else { return }
        context.fireUserInboundEventTriggered(try NIOSSLCertificate(bytes: Array(buffer: der), format: .der))
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard self.state == .open else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        let plaintext = Self.unwrapOutboundIn(data)
        var isEncrypted = false
        // Each record of 16 KiB adds about 32 bytes.
        let ciphertext = ByteBuffer(capacity: plaintext.readableBytes * 513 / 512 + 32) { ciphertext in
            isEncrypted = plaintext.withUnsafeReadableBytes {
                holdfast_tls_send(self.tls, $0.baseAddress, $0.count, ciphertext)
            }
        }
        if isEncrypted { return context.write(Self.wrapOutboundOut(ciphertext), promise: promise) }
        let error = ServerTLSError.take()
        context.close(promise: nil)
        promise?.fail(error)
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        guard mode == .all else { return promise?.fail(ChannelError.operationUnsupported) ?? () }
        guard self.state == .open || self.state == .closing else { return context.close(promise: promise) }
        context.channel.closeFuture.cascade(to: promise)
        self.endSession(context)
    }

    private func endSession(_ context: ChannelHandlerContext) {
        guard self.state == .open else { return }
        self.state = .closing
        self.closeTimer = context.eventLoop.assumeIsolated().scheduleTask(in: Self.closeTimeout) {
            context.close(promise: nil)
        }
        let alert = ByteBuffer(capacity: 0) { holdfast_tls_close(self.tls, $0) }
        context.writeAndFlush(Self.wrapOutboundOut(alert), promise: nil)
    }
}

extension ByteBuffer {
    /// Creates a buffer, and passes its address to `fill`.
    fileprivate init(capacity: Int, fill: (UnsafeMutablePointer<ByteBuffer>) -> Void) {
        self = ByteBufferAllocator().buffer(capacity: capacity)
        withUnsafeMutablePointer(to: &self, fill)
    }
}
