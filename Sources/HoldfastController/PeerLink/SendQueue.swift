import NIOCore

/// A message for another controller.
package struct OutgoingMessage: Sendable {
    /// The message consists of `bytes` followed by `trailer`. With two arrays, a few bytes can be added to a large
    /// snapshot without copying it.
    let bytes: [UInt8]
    let trailer: [UInt8]
    /// A number that identifies the kind of message, or `nil`. It decides what happens while the other controller is
    /// not connected. A message without a key is dropped. A message with a key waits for the next connection, until a
    /// newer message with the same key replaces it.
    let key: UInt8?
    /// Receives true if the connection accepted all bytes of the message, and false if the message was dropped. It is
    /// called exactly once, from any thread, possibly before `send` returns. Only messages without a key can have a
    /// completion.
    let completion: (@Sendable (Bool) -> Void)?
    private var offset = 0

    package init(_ bytes: [UInt8], key: UInt8? = nil) {
        self.bytes = bytes
        self.trailer = []
        self.key = key
        self.completion = nil
    }

    package init(_ bytes: [UInt8], trailer: [UInt8] = [], completion: @escaping @Sendable (Bool) -> Void) {
        self.bytes = bytes
        self.trailer = trailer
        self.key = nil
        self.completion = completion
    }

    /// The number of bytes that are not sent yet.
    var remaining: Int { self.bytes.count + self.trailer.count - self.offset }

    /// Returns the next bytes to send, at most `limit`.
    fileprivate mutating func nextPart(limit: Int) -> ArraySlice<UInt8> {
        let isInTrailer = self.offset >= self.bytes.count
        let rest = isInTrailer ? self.trailer[(self.offset - self.bytes.count)...] : self.bytes[self.offset...]
        let part = rest.prefix(limit)
        self.offset += part.count
        return part
    }

    /// Starts again with the first byte of the message.
    fileprivate mutating func restart() { self.offset = 0 }
}

/// The queued messages for one controller, with one queue for each stream.
///
/// Raft's messages are sent first, because followers start an election if these messages arrive too late. But a Raft
/// message has to wait for the write that is already in progress. So each write contains at most 16 KiB of the other
/// streams.
struct SendQueue {
    /// The bytes of one write, and the completions of the messages whose last bytes it contains.
    struct Write {
        var buffer = ByteBuffer()
        var completions: [@Sendable (Bool) -> Void] = []
    }

    private struct Queue {
        var messages: CircularBuffer<OutgoingMessage> = []
        var bytes = 0
    }

    /// The maximum number of payload bytes in one write, not counting Raft's messages.
    static let otherBytesPerWrite = 16 << 10
    /// Raft's messages are added to a write until it has at least this many bytes.
    static let raftBytesPerWrite = 256 << 10
    /// A full queue still accepts a message that has an `OutgoingMessage.key` and at most this many bytes. So Raft's
    /// votes, which are small and rare, are not dropped.
    static let smallMessageBytes = 1 << 10
    private static let otherStreams: [PeerStream] = [.leaseRequests, .leaseResponses, .topics, .snapshots]

    private var queues = Array(repeating: Queue(), count: PeerStream.allCases.count)
    /// The stream that is sent next, as an index of `otherStreams`. The streams take turns, so that a large message
    /// does not delay the other streams.
    private var turn = 0

    var isEmpty: Bool { self.queues.allSatisfy { $0.messages.isEmpty } }

    /// Adds a message, or returns false if it must be dropped.
    mutating func append(_ message: OutgoingMessage, on stream: PeerStream, isConnected: Bool) -> Bool {
        let index = Int(stream.rawValue)
        if !isConnected {
            guard let key = message.key else { return false }
            if let position = self.queues[index].messages.firstIndex(where: { $0.key == key }) {
                let older = self.queues[index].messages.remove(at: position)
                self.queues[index].bytes -= older.remaining
            }
        }
        let size = message.remaining
        guard
            self.queues[index].messages.isEmpty || self.queues[index].bytes + size <= stream.queueLimit
                || message.key != nil && size <= Self.smallMessageBytes
        else { return false }
        self.queues[index].messages.append(message)
        self.queues[index].bytes += size
        return true
    }

    /// Removes and returns the bytes for the next write, or `nil` if all queues are empty.
    mutating func next() -> Write? {
        var write = Write()
        write.buffer.reserveCapacity(
            min(self.queues[Int(PeerStream.raft.rawValue)].bytes + 256, Self.raftBytesPerWrite)
        )
        while write.buffer.readableBytes < Self.raftBytesPerWrite,
            self.addPart(of: .raft, limit: Self.otherBytesPerWrite, to: &write) != nil
        {}
        var room = Self.otherBytesPerWrite
        var emptyStreams = 0
        while room > 0, emptyStreams < Self.otherStreams.count {
            let stream = Self.otherStreams[self.turn]
            self.turn = (self.turn + 1) % Self.otherStreams.count
            if let added = self.addPart(of: stream, limit: room, to: &write) {
                room -= added
                emptyStreams = 0
            } else {
                emptyStreams += 1
            }
        }
        return write.buffer.readableBytes > 0 ? write : nil
    }

    /// Adds the next part of the stream's first message to `write`, and returns the size of the part. Returns `nil` if
    /// the stream has no messages.
    private mutating func addPart(of stream: PeerStream, limit: Int, to write: inout Write) -> Int? {
        let index = Int(stream.rawValue)
        guard !self.queues[index].messages.isEmpty else { return nil }
        let first = self.queues[index].messages.startIndex
        let part = self.queues[index].messages[first].nextPart(limit: limit)
        let remaining = self.queues[index].messages[first].remaining
        write.buffer.writeFrame(stream, remaining: remaining, part)
        self.queues[index].bytes -= part.count
        if remaining == 0, let completion = self.queues[index].messages.removeFirst().completion {
            write.completions.append(completion)
        }
        return part.count
    }

    /// Call this at the end of a connection. It keeps only the newest message for each `OutgoingMessage.key`, which the
    /// next connection sends again from its first byte. Returns the dropped messages. The caller must call their
    /// completions.
    mutating func disconnect() -> [OutgoingMessage] {
        var dropped: [OutgoingMessage] = []
        for stream in PeerStream.allCases {
            let messages = self.queues[Int(stream.rawValue)].messages
            self.queues[Int(stream.rawValue)] = Queue()
            for var message in messages {
                message.restart()
                if !self.append(message, on: stream, isConnected: false) { dropped.append(message) }
            }
        }
        return dropped
    }
}
