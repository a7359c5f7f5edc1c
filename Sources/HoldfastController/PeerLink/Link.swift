import HoldfastConsensus
import HoldfastRPC
import HoldfastUtilities
import Logging
import NIOCore
import NIOHTTP1

/// The link to one other controller. It manages the connection, the queued messages and the attempts to connect.
/// Thread-safe.
///
/// Both controllers try to connect while they have no connection, because only one of them may know the other's current
/// IP address. If both succeed at once, they keep the connection that the controller with the larger id has opened.
final class Link: Sendable {
    private struct State {
        var sendQueue = SendQueue()
        /// The connection in use. It is set when both controllers have sent a correct first message (`PeerHello`).
        var channel: (any Channel)?
        /// Whether the controller with the larger id has opened `channel`. If both controllers connect at once, they
        /// keep that connection.
        var isPreferred = false
        /// The other controller's record of when it was started, from its first message (`PeerHello`) on `channel`. If
        /// a later connection brings a different record, it comes from another process.
        var peerStarts: Starts?
        /// The newest formats that the controller at the other end of `channel` can read.
        var peerFormats = FormatSet.oldest
        /// Whether a write is in progress or scheduled. Messages that are queued in the meantime are sent by later
        /// writes.
        var isWriting = false
        var isConnecting = false
        /// Whether this controller has opened a connection, has sent its first message (`PeerHello`) on it, and waits
        /// for the answer.
        var awaitsHello = false
        var retry: Scheduled<Void>?
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
        /// The last failure that was logged. If the same failure happens again, it is logged at a lower level.
        var loggedFailure = ""
        var isClosed = false
        /// How many more quick connection attempts this link may make after a disconnect. These attempts test whether
        /// the other controller's process has ended, in which case its port refuses the connection. Several attempts
        /// are needed, because the first one can arrive before the kernel has closed that port.
        var probes = 0
        /// The number of connections that were opened so far.
        var connections: UInt64 = 0

        /// Decides whether to use a new connection that is not the preferred one. If both controllers connect to each
        /// other, the preferred connection is the one that the controller with the larger id has opened.
        func needsConnection(isInitiator: Bool) -> Bool {
            // Replace the current connection if it is not the preferred one.
            if self.channel != nil { return !self.isPreferred }
            // No connection is in use, so accept the new one, with one exception. This controller may have opened the
            // preferred connection and already sent its first message (`PeerHello`) on it. The other controller may
            // then be using that connection already.
            return isInitiator || !self.awaitsHello
        }
    }

    /// The first message that this controller sends to the other controller on each new connection.
    let hello: PeerHello
    let controller: ClusterController
    let starts: StartHistory?
    private let eventLoop: any EventLoop
    private let dial: PeerLinks.Dial
    private let receivers: PeerReceivers
    private let logger: Logger
    private let state = Locked(State())

    init(
        to controller: ClusterController,
        hello: PeerHello,
        starts: StartHistory?,
        eventLoop: any EventLoop,
        dial: @escaping PeerLinks.Dial,
        receivers: PeerReceivers,
        logger: Logger
    ) {
        self.controller = controller
        self.hello = hello
        self.starts = starts
        self.eventLoop = eventLoop
        self.dial = dial
        self.receivers = receivers
        self.logger = logger
    }

    private var hasLargerID: Bool { self.hello.sender > self.controller.id }

    /// The connection in use, or `nil` if the two controllers are not connected.
    var channel: (any Channel)? { self.state.withLock { $0.channel } }

    /// Returns the connection in use, if it leads to another process than the sender of `hello`. The other controller
    /// has then restarted, or one of the two processes is a copy.
    func channel(toOtherProcessThan hello: PeerHello) -> (any Channel)? {
        self.state.withLock { $0.peerStarts == hello.starts ? nil : $0.channel }
    }

    /// The newest formats that the other controller can read, or `nil` if it is not connected.
    var peerFormats: FormatSet? { self.state.withLock { $0.channel == nil ? nil : $0.peerFormats } }

    /// Why the two controllers are not connected, or `nil` if they are.
    var failure: String? { self.state.withLock { $0.channel == nil ? $0.loggedFailure : nil } }

    /// How often the two controllers have reconnected.
    var reconnects: UInt64 { self.state.withLock { max($0.connections, 1) - 1 } }

    // MARK: Connecting

    /// Tries to connect now. Does nothing if the link is connected, connecting or closed.
    func connect() {
        let mayConnect = self.state.withLock { state in
            guard !state.isClosed, !state.isConnecting, state.channel == nil else { return false }
            state.retry?.cancel()
            state.retry = nil
            state.isConnecting = true
            return true
        }
        guard mayConnect else { return }
        self.dial(self.controller, self.eventLoop) { self.addHandlers(to: $0, isInitiator: true) }
            .whenFailure { error in
                let failure = error as? RPCConnectError
                if failure?.isPortClosed == true,
                    self.state.withLock({ exchange(&$0.probes, with: 0) > 0 })
                {
                    self.receivers.stoppedPeer.current?(self.controller.id)
                }
                let isRefused = failure?.code == .refused(.forbidden)
                if isRefused { self.rejected(code: failure?.headers.first(name: Refusal.header)) }
                self.ended(nil, "cannot connect to another controller: \(error)", isRefused: isRefused)
            }
    }

    /// Ends this controller if the other one has answered its call with a `Refusal`.
    func rejected(code: String?) {
        guard let refusal = code.flatMap(Refusal.init(rawValue:)) else { return }
        self.starts?.refuse(refusal, as: self.hello.sender)
    }

    /// Prepares a new channel: adds the handlers that exchange messages with the other controller. `isInitiator` must
    /// be true if this controller opened the connection. Call this on the channel's event loop.
    func addHandlers(to channel: any Channel, isInitiator: Bool) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            try channel.pipeline.syncOperations.addHandler(
                LinkHandler(self, receivers: self.receivers, isInitiator: isInitiator, logger: self.logger)
            )
        }
    }

    /// Call this before sending the first message (`PeerHello`) on a connection that this controller has opened.
    /// Returns false if the other controller has connected in the meantime, so that this connection is not needed.
    func beginHello() -> Bool {
        self.state.withLock { state in
            guard state.channel == nil else { return false }
            state.isConnecting = true
            state.awaitsHello = true
            return true
        }
    }

    /// Sends all messages on `channel` from now on, and closes the older connection if there is one. Returns false if
    /// the link is closed or keeps another connection. Call this on the channel's event loop.
    ///
    /// - Parameters:
    ///   - hello: the other controller's hello on this channel.
    ///   - prepare: runs before the first message is written, if the link uses the channel.
    func use(_ channel: any Channel, hello: PeerHello, isInitiator: Bool, prepare: () -> Void) -> Bool {
        let isPreferred = isInitiator == self.hasLargerID
        let (isUsed, older, dropped) = self.state.withLock { state in
            guard !state.isClosed, isPreferred || state.needsConnection(isInitiator: isInitiator) else {
                return (false, nil as (any Channel)?, [] as [OutgoingMessage])
            }
            let older = state.channel
            let dropped = older == nil ? [] : state.sendQueue.disconnect()
            state.channel = channel
            state.isPreferred = isPreferred
            state.peerStarts = hello.starts
            state.peerFormats = .of(peerProtocol: hello.versions.upperBound)
            state.connections += 1
            state.probes = 0
            state.isWriting = true
            state.isConnecting = false
            state.awaitsHello = false
            state.backoff.reset()
            state.loggedFailure = ""
            return (true, older, dropped)
        }
        guard isUsed else { return false }
        prepare()
        older?.close(promise: nil)
        for message in dropped { message.completion?(false) }
        self.logger.info(
            "connected to another controller at \(channel.remoteAddress?.ipAddress ?? "an unknown address")",
            metadata: self.metadata.merging(["version": "\(hello.commonVersion() ?? 0)"]) { $1 }
        )
        self.write(to: channel)
        return true
    }

    /// Handles the end of a connection, or a failed attempt to connect. `channel` can be `nil` after a failed attempt.
    func ended(_ channel: (any Channel)?, _ reason: String, isRefused: Bool = false) {
        let (dropped, level) = self.state.withLock { state -> ([OutgoingMessage], Logger.Level?) in
            // Ignore this if the link already uses another connection, or if the same failure has been handled before.
            guard state.channel.map({ $0 === channel }) ?? state.isConnecting else { return ([], nil) }
            // Both controllers try to connect, so only the one with the larger id warns about a failed attempt. Both
            // warn if an open connection ends, or if the other controller rejects an attempt as forbidden.
            let isRelevant = state.channel != nil || self.hasLargerID || isRefused
            let isNew = reason != state.loggedFailure
            state.probes = state.channel != nil ? 3 : max(state.probes - 1, 0)
            state.channel = nil
            state.isConnecting = false
            state.awaitsHello = false
            state.loggedFailure = reason
            if !state.isClosed {
                let delay = state.probes > 0 ? .milliseconds(10) : state.backoff.next()
                state.retry = self.eventLoop.scheduleTask(in: TimeAmount(delay)) { self.connect() }
            }
            return (state.sendQueue.disconnect(), isRelevant && isNew && !state.isClosed ? .warning : .debug)
        }
        for message in dropped { message.completion?(false) }
        if let level { self.logger.log(level: level, "\(reason)", metadata: self.metadata) }
    }

    /// Closes the connection and prevents new ones. The future completes when the connection is closed.
    ///
    /// - Parameter isRemoved: whether to notify the other controller that it was removed from the cluster.
    @discardableResult
    func close(isRemoved: Bool = false) -> EventLoopFuture<Void> {
        let channel = self.state.withLock { state in
            state.isClosed = true
            state.retry?.cancel()
            return state.channel
        }
        if isRemoved { channel?.pipeline.fireUserInboundEventTriggered(LinkHandler.Removed()) }
        channel?.close(promise: nil)
        return channel?.closeFuture ?? self.eventLoop.makeSucceededVoidFuture()
    }

    private var metadata: Logger.Metadata {
        ["peer": "\(self.controller.id)", "address": "\(self.controller.peerAddress ?? self.controller.address)"]
    }

    // MARK: Sending

    /// Queues a message, or returns false if it was dropped.
    func send(_ message: OutgoingMessage, on stream: PeerStream) -> Bool {
        let (isQueued, idle) = self.state.withLock { state -> (Bool, (any Channel)?) in
            guard state.sendQueue.append(message, on: stream, isConnected: state.channel != nil) else {
                return (false, nil)
            }
            guard !state.isWriting, let channel = state.channel else { return (true, nil) }
            state.isWriting = true
            return (true, channel)
        }
        if let idle, stream == .raft, idle.eventLoop.inEventLoop {
            // Write a Raft message immediately, because the commit of a log entry may be waiting for it.
            self.write(to: idle)
        } else if let idle {
            // Write later, on the event loop. Messages that are queued until then can be sent together.
            idle.eventLoop.execute { self.write(to: idle) }
        }
        if !isQueued { message.completion?(false) }
        return isQueued
    }

    /// Writes the next queued messages. Call this on the channel's event loop. Only one write is in progress at a time,
    /// so a new Raft message has to wait for at most one write.
    private func write(to channel: any Channel) {
        let write = self.state.withLock { state -> SendQueue.Write? in
            guard state.channel === channel else { return nil }
            let write = state.sendQueue.next()
            state.isWriting = write != nil
            return write
        }
        guard let write else { return }
        let written = channel.eventLoop.makePromise(of: Void.self)
        channel.pipeline.syncOperations.writeAndFlush(NIOAny(write.buffer), promise: written)
        written.futureResult.whenComplete { result in
            let isSent = if case .success = result { true } else { false }
            for completion in write.completions { completion(isSent) }
            let hasMore = self.state.withLock { state in
                guard state.channel === channel else { return false }
                state.isWriting = !state.sendQueue.isEmpty
                return state.isWriting
            }
            // Start the next write in a new event loop task. Otherwise a fast connection could block the event loop's
            // other work.
            if hasMore { channel.eventLoop.execute { self.write(to: channel) } }
        }
    }
}
