import DequeModule
import NIOCore

/// Decides when a WebSocket connection handles a request, queues it, stops reading, or closes. `RPCSession` carries out
/// these decisions.
struct RPCSessionFlow {
    private enum State {
        case open
        /// New requests are rejected. The connection closes when the current ones are answered.
        case draining
        /// A close frame has been sent. All messages are ignored until the other end has also sent a close frame.
        case closing
    }

    enum MessageAction: Equatable {
        case handle
        /// The message was queued. Either the client does not read its responses, or the unanswered requests have
        /// reached the limit for their number or their total size.
        case wait
        /// The message must be rejected, because the server is stopping.
        case reject
        case ignore
    }

    enum NextAction: Equatable {
        case handle(ByteBuffer)
        case read
        case close
        case nothing
    }

    private var state = State.open
    private var runningRequests = 0
    private var runningBytes = 0
    private var waits = 0
    private var waitBytes = 0
    private var queue = Deque<ByteBuffer>()
    /// Whether responses can be sent. This is false while the client does not read its responses.
    var isWritable = true
    /// Whether the server has stopped reading from the connection. If so, no message of the client can arrive.
    private(set) var isReadPostponed = false
    private let maximumRequests: Int
    private let maximumBytes: Int

    /// Creates the state of a new connection.
    ///
    /// - Parameters:
    ///   - maximumRequests: the maximum number of unanswered requests.
    ///   - maximumBytes: a new request is handled only while the total size of the unanswered requests is smaller than
    ///     this.
    init(maximumRequests: Int, maximumBytes: Int) {
        self.maximumRequests = maximumRequests
        self.maximumBytes = maximumBytes
    }

    var isClosing: Bool { if case .closing = self.state { true } else { false } }

    private var canHandle: Bool {
        self.isWritable && self.runningRequests < self.maximumRequests && self.runningBytes < self.maximumBytes
    }

    private var canRead: Bool {
        switch self.state {
        case .open: self.canHandle && self.queue.isEmpty
        case .draining: self.isWritable
        case .closing: true
        }
    }

    mutating func received(_ message: ByteBuffer) -> MessageAction {
        switch self.state {
        case .open:
            guard self.canRead else {
                self.queue.append(message)
                return .wait
            }
            self.started(message)
            return .handle
        case .draining: return .reject
        case .closing: return .ignore
        }
    }

    private mutating func started(_ message: ByteBuffer) {
        self.runningRequests += 1
        self.runningBytes += message.readableBytes
    }

    /// Counts a request that is being handled as a wait, so that it no longer delays other requests. Returns false if
    /// there are `limit` waits already, or if their total size has reached `maximumBytes`.
    mutating func beginWait(bytes: Int, limit: Int) -> Bool {
        guard self.waits < limit, self.waitBytes < self.maximumBytes else { return false }
        self.answered(bytes: bytes)
        self.waits += 1
        self.waitBytes += bytes
        return true
    }

    /// Records that the response to a request was written. `bytes` is the size of the request.
    mutating func answered(bytes: Int, isWait: Bool = false) {
        if isWait {
            self.waits -= 1
            self.waitBytes -= bytes
        } else {
            self.runningRequests -= 1
            self.runningBytes -= bytes
        }
    }

    /// Returns the next action. Call this after each response and after each change of `isWritable`. Then repeat the
    /// call until it returns `nothing`, because more messages may be in the queue.
    mutating func next() -> NextAction {
        switch self.state {
        case .open:
            if self.canHandle, let next = self.queue.popFirst() {
                self.started(next)
                return .handle(next)
            }
        case .draining:
            if self.runningRequests == 0, self.waits == 0 {
                self.state = .closing
                return .close
            }
        case .closing: break
        }
        guard self.isReadPostponed, self.canRead else { return .nothing }
        self.isReadPostponed = false
        return .read
    }

    /// Returns whether the channel may read now. If not, `next` returns `read` as soon as reading is allowed again.
    mutating func readRequested() -> Bool {
        self.isReadPostponed = !self.canRead
        return !self.isReadPostponed
    }

    /// Stops handling new requests. Returns the queued requests, which the caller must reject. Call `next` afterwards,
    /// because the connection must be closed now if no other request is left.
    mutating func drain() -> [ByteBuffer] {
        guard case .open = self.state else { return [] }
        defer { self.queue = [] }
        self.state = .draining
        return Array(self.queue)
    }

    /// Begins to close the connection. If this returns true, the caller must send a close frame. It returns false if a
    /// close frame has already been sent.
    mutating func close() -> Bool {
        if case .closing = self.state { return false }
        self.state = .closing
        self.queue = []
        return true
    }
}
