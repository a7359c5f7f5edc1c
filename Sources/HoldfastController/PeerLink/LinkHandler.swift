import Glibc
import Logging
import NIOCore

/// One end of a connection between two controllers. It exchanges the first messages (`PeerHello`), assembles messages
/// from frames, and closes the connection if the other controller stops sending.
final class LinkHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The kind of a control message, which is its first byte. An empty control message is a ping.
    private enum Control: UInt8 {
        case hello = 1
        /// The sender closes the connection. The reason follows as text, so that the receiver can log it. If the reason
        /// is a `Refusal`, a zero byte and its code follow the text.
        case rejection = 2
        /// A ping with the index of the last committed log entry that the sender has stored.
        case progress = 3
    }

    private enum State {
        case awaitingHello
        /// The hello has arrived, but the link still has a connection to another process with the same id.
        case awaitingOtherConnection
        case open, ended
    }

    /// A question whether the process at the other end still runs; see `checkPeerRuns`.
    private struct LivenessCheck {
        let result: EventLoopPromise<Bool>
        /// Counts the ping intervals since this check began in which the other process has sent a frame. The check
        /// succeeds when this reaches three.
        var intervalsWithFrame = 0
    }

    /// A message whose last parts have not arrived yet.
    private struct Partial {
        var bytes: [UInt8]
        var remaining: Int
    }

    private static let unneeded = "the controllers keep another connection"
    private static let pingInterval = TimeAmount.seconds(1)
    /// The connection is closed if no frame arrives for this many ping intervals.
    private static let silentIntervals = 5
    /// The kernel accepts more bytes only while its buffer has fewer unsent bytes than this. The limit is small,
    /// because Raft's messages have to wait for all bytes that are already in the buffer.
    private static let unsentBytesInKernel = 16 << 10

    /// The size of one read from the socket in bytes, and the maximum number of reads in one turn of the event loop.
    static let readLimit = (bytes: 64 << 10, count: 8 as UInt)

    private let link: Link
    private let receivers: PeerReceivers
    /// Whether this controller opened the connection.
    private let isInitiator: Bool
    private let logger: Logger
    /// Received bytes that are not a complete frame yet.
    private var buffer = ByteBuffer()
    private var state = State.awaitingHello
    /// The incomplete message of each stream, indexed by the stream's number.
    private var partial = [Partial?](repeating: nil, count: PeerStream.allCases.count)
    /// The complete messages that have not been passed to their receivers yet, indexed by the stream's number. They are
    /// collected during one read from the socket, so that each receiver is called only once for all its messages.
    private var received = [[[UInt8]]](repeating: [], count: PeerStream.allCases.count)
    private var intervalsSinceFrame = 0
    private var pinging: RepeatedTask?
    private var livenessCheck: LivenessCheck?
    /// The other controller's hello, until that controller has shown that it accepts this one.
    private var unrecordedHello: PeerHello?

    private var peer: UInt64 { self.link.hello.receiver }

    init(_ link: Link, receivers: PeerReceivers, isInitiator: Bool, logger: Logger) {
        self.link = link
        self.receivers = receivers
        self.isInitiator = isInitiator
        self.logger = logger
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let option = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: CInt(TCP_NOTSENT_LOWAT)))
        // Ignore failures, because tests use channels without this option.
        context.channel.setOption(option, value: Self.unsentBytesInKernel).whenFailure { _ in }
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        self.pinging = context.eventLoop.scheduleRepeatedTask(
            initialDelay: Self.pingInterval,
            delay: Self.pingInterval
        ) { _ in
            let (handler, context) = bound.value
            handler.ping(context)
        }
        guard self.isInitiator else { return }
        if self.link.beginHello() { self.sendHello(context) } else { self.end(Self.unneeded, context) }
    }

    private func ping(_ context: ChannelHandlerContext) {
        self.intervalsSinceFrame += 1
        if self.intervalsSinceFrame >= Self.silentIntervals {
            self.reject("controller \(self.peer) has not sent anything for \(Self.silentIntervals) s", context)
        } else if self.state == .open, let starts = self.link.starts {
            self.write(.progress, context) { $0.writeInteger(starts.acknowledged(by: self.link.hello.sender)) }
        } else if self.state == .open {
            self.write(nil, context)
        }
    }

    private func sendHello(_ context: ChannelHandlerContext) {
        var hello = self.link.hello
        hello.acknowledged = self.link.starts?.acknowledged(by: self.peer) ?? 0
        self.write(.hello, context) { hello.write(to: &$0) }
    }

    private func write(
        _ control: Control?,
        _ context: ChannelHandlerContext,
        _ body: (inout ByteBuffer) -> Void = { _ in }
    ) {
        var content = ByteBuffer()
        if let control { content.writeInteger(control.rawValue) }
        body(&content)
        var frame = ByteBuffer()
        frame.writeFrame(.control, content.readableBytesView)
        context.writeAndFlush(self.wrapOutboundOut(frame), promise: nil)
    }

    // MARK: Receiving

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.state != .ended else { return }
        self.buffer.writeImmutableBuffer(Self.unwrapInboundIn(data))
        defer { self.buffer.discardReadBytes() }
        do {
            while self.state != .ended, let frame = try self.buffer.readFrame() { try self.receive(frame, context) }
        } catch {
            self.reject("controller \(self.peer) sent \(error)", context)
        }
    }

    private func receive(_ frame: Frame, _ context: ChannelHandlerContext) throws {
        self.continueLivenessCheck()
        self.intervalsSinceFrame = 0
        guard self.state == .open || frame.stream == .control else { throw PeerHelloError.malformed }
        guard let message = try self.message(endingWith: frame) else { return }
        if frame.stream != .control || message.first != Control.rejection.rawValue { self.recordHello() }
        if frame.stream == .control {
            try self.receivedControl(message, context)
        } else {
            self.received[Int(frame.stream.rawValue)].append(message)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        self.deliver(context)
        context.fireChannelReadComplete()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.deliver(context)
        self.end("the connection to another controller was closed", context)
        context.fireChannelInactive()
    }

    /// NIO calls this at the end of every connection. Usually `channelInactive` has already handled the end. But if the
    /// connection was closed during the HTTP upgrade, this handler was added too late to receive `channelInactive`.
    func handlerRemoved(context: ChannelHandlerContext) {
        self.end("the connection to another controller was closed", context)
    }

    /// The event that closes the connection, because the other controller was removed from the cluster.
    struct Removed {}

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is Removed else { return context.fireUserInboundEventTriggered(event) }
        self.refuse(.removed, context)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.end("the connection to another controller failed: \(error)", context)
    }

    /// Adds a frame to its message. Returns the whole message if this was its last frame, and otherwise `nil`.
    private func message(endingWith frame: Frame) throws(MessageError) -> [UInt8]? {
        let stream = Int(frame.stream.rawValue)
        let total = frame.payload.readableBytes + frame.remaining
        if let expected = self.partial[stream]?.remaining {
            guard frame.payload.readableBytes > 0, total == expected else { throw .wrongPart }
        } else {
            guard total <= frame.stream.messageLimit else { throw .tooLong(total, limit: frame.stream.messageLimit) }
            // Nearly all messages have only one part. Return such a message directly, without creating a `Partial`.
            if frame.remaining == 0 { return Array(frame.payload.readableBytesView) }
            self.partial[stream] = Partial(bytes: [], remaining: total)
            self.partial[stream]?.bytes.reserveCapacity(total)
        }
        self.partial[stream]?.bytes.append(contentsOf: frame.payload.readableBytesView)
        self.partial[stream]?.remaining = frame.remaining
        guard frame.remaining == 0 else { return nil }
        defer { self.partial[stream] = nil }
        return self.partial[stream]?.bytes
    }

    private func receivedControl(_ message: [UInt8], _ context: ChannelHandlerContext) throws {
        guard let kind = message.first else { return }
        var content = ByteBuffer(bytes: message.dropFirst())
        switch Control(rawValue: kind) {
        case .hello where self.state == .awaitingHello: try self.receivedHello(&content, context)
        case .progress where self.state == .open:
            guard let index: UInt64 = content.readInteger() else { throw MessageError.unexpectedControl }
            self.link.starts?.record(index, acknowledgedBy: self.peer)
        case .rejection where self.isInitiator || self.state == .open:
            let text = content.readNullTerminatedString()
            let rest = String(buffer: content)
            // A caller can be a copy, so its refusal must not end this controller. If the refusal is right, the
            // controller at the member's address repeats it when this one calls back.
            if self.isInitiator { self.link.rejected(code: text == nil ? nil : rest) }
            self.end("another controller closed the connection: \(text ?? rest)", context)
        case .rejection where self.state == .awaitingOtherConnection:
            self.end("the caller has stopped waiting", context)
        default:
            guard self.state == .open else { throw PeerHelloError.malformed }
            throw MessageError.unexpectedControl
        }
    }

    private func receivedHello(_ content: inout ByteBuffer, _ context: ChannelHandlerContext) throws(PeerHelloError) {
        let hello = try PeerHello(reading: &content)
        if let objection = hello.objection(from: self.peer, own: self.link.hello) {
            return self.reject(objection, context)
        }
        self.openUnlessCopy(hello, context)
    }

    /// Opens the connection as soon as the link has no connection to another process with the same id. If that process
    /// still runs, the caller is a copy. Nothing in the caller's hello is recorded before this is decided, because the
    /// original would then be refused as outdated.
    private func openUnlessCopy(_ hello: PeerHello, _ context: ChannelHandlerContext) {
        guard let other = self.link.channel(toOtherProcessThan: hello) else { return self.open(hello, context) }
        // The responder already sends messages, so this connection cannot wait. The responder will call back.
        guard !self.isInitiator else { return self.end(Self.unneeded, context) }
        self.state = .awaitingOtherConnection
        Self.checkPeerRuns(at: other).hop(to: context.eventLoop).assumeIsolated().whenSuccess { isRunning in
            guard self.state != .ended else { return }
            if isRunning { self.refuse(.copy, context) } else { self.openUnlessCopy(hello, context) }
        }
    }

    private func open(_ hello: PeerHello, _ context: ChannelHandlerContext) {
        if let starts = hello.starts, self.link.starts?.isOutdated(starts, of: self.peer) == true {
            return self.refuse(.outdated, context)
        }
        self.unrecordedHello = hello
        if self.isInitiator { self.recordHello() }
        let isUsed = self.link.use(context.channel, hello: hello, isInitiator: self.isInitiator) {
            self.state = .open
            // The initiator's ping shows that it has accepted the answer to its hello.
            if self.isInitiator { self.write(nil, context) } else { self.sendHello(context) }
        }
        guard isUsed else { return self.end(Self.unneeded, context) }
        // Raise the read limits. A connection that the API server has accepted begins with the limits for clients: one
        // small read per iteration of the event loop. A busy leader would then read too slowly, and urgent messages
        // would wait in the socket behind all others.
        let options = context.channel.syncOptions
        try? options?.setOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: Self.readLimit.bytes))
        try? options?.setOption(.maxMessagesPerRead, value: Self.readLimit.count)
    }

    /// Records the other controller's start, and the entries that it expects this one to have. A copy that has run with
    /// copies of the other controllers rejects this controller's hello, so nothing of it is recorded.
    private func recordHello() {
        guard let hello = self.unrecordedHello.take() else { return }
        if let starts = hello.starts { self.link.starts?.record(starts, of: self.peer) }
        self.link.starts?.require(hello.acknowledged)
    }

    /// Passes the collected messages to their receivers.
    private func deliver(_ context: ChannelHandlerContext) {
        for index in self.received.indices where !self.received[index].isEmpty {
            let messages = self.received[index]
            self.received[index] = []
            do {
                try self.receivers[index]?(messages, self.peer)
            } catch {
                self.reject("controller \(self.peer) sent \(error)", context)
            }
        }
    }

    // MARK: Whether the other process runs

    /// Finds out whether the process at the other end of `channel` still runs. The result is false if the connection
    /// ends, which it also does after `silentIntervals` without a frame.
    private static func checkPeerRuns(at channel: any Channel) -> EventLoopFuture<Bool> {
        channel.eventLoop.flatSubmit {
            guard let context = try? channel.pipeline.syncOperations.context(handlerType: LinkHandler.self),
                let handler = context.handler as? LinkHandler, handler.state == .open
            else { return channel.eventLoop.makeSucceededFuture(false) }
            let check = handler.livenessCheck ?? LivenessCheck(result: channel.eventLoop.makePromise())
            handler.livenessCheck = check
            // If the process has ended, its host answers this ping by resetting the connection.
            handler.write(nil, context)
            return check.result.futureResult
        }
    }

    /// Call this for each frame. One frame proves nothing, because the last frames of a process can arrive after it has
    /// ended. So the check needs frames in three ping intervals.
    private func continueLivenessCheck() {
        guard let count = self.livenessCheck?.intervalsWithFrame, count == 0 || self.intervalsSinceFrame > 0 else {
            return
        }
        self.livenessCheck?.intervalsWithFrame = count + 1
        if count + 1 == 3 { self.livenessCheck.take()?.result.succeed(true) }
    }

    // MARK: Ending

    /// Logs the reason, sends it to the other controller, and closes the connection.
    private func reject(_ reason: String, _ context: ChannelHandlerContext) {
        guard self.state != .ended else { return }
        self.write(.rejection, context) { $0.writeBytes(reason.utf8.prefix(1_000)) }
        self.logger.warning("closing a connection: \(reason)", metadata: ["peer": "\(self.peer)"])
        self.end(reason, context)
    }

    /// Tells the other controller that it must never run again, logs its IP address, and closes the connection.
    private func refuse(_ refusal: Refusal, _ context: ChannelHandlerContext) {
        guard self.state != .ended else { return }
        let summary = refusal.summary(for: self.peer)
        self.write(.rejection, context) {
            $0.writeNullTerminatedString(summary)
            $0.writeString(refusal.rawValue)
        }
        let address = context.channel.remoteAddress?.ipAddress ?? "an unknown address"
        let reason = refusal == .copy ? "it is a copy of controller \(self.peer), which is already connected" : summary
        self.logger.warning("closing the connection with \(address): \(reason)", metadata: ["peer": "\(self.peer)"])
        self.end(reason, context)
    }

    /// Begins to close the connection and notifies the link. It does not wait until the connection is closed, because
    /// this can take seconds with TLS.
    private func end(_ reason: String, _ context: ChannelHandlerContext) {
        guard self.state != .ended else { return }
        // Notify the `Link` only if this controller opened the connection, or if the link was using the connection. The
        // link must not be notified of an unused incoming connection, because it could mistake that for a failure of
        // its own attempt to connect.
        let concernsLink = self.isInitiator || self.state == .open
        self.state = .ended
        self.received = self.received.map { _ in [] }
        self.pinging?.cancel()
        self.link.starts?.requestSave()
        context.close(promise: nil)
        if concernsLink { self.link.ended(context.channel, reason) }
        self.livenessCheck.take()?.result.succeed(false)
    }
}

/// The reason why the frames of a connection are not valid messages.
enum MessageError: Error, Hashable, CustomStringConvertible {
    case tooLong(Int, limit: Int)
    case wrongPart
    case unexpectedControl

    var description: String {
        switch self {
        case .tooLong(let length, let limit): "a message of \(length) bytes, but the limit is \(limit)"
        case .wrongPart: "a part that does not continue its message"
        case .unexpectedControl: "an unexpected control message"
        }
    }
}
