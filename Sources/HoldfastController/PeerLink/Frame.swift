import NIOCore

/// One of the streams that share the connection between two controllers. The numbers are part of the protocol.
package enum PeerStream: UInt8, Sendable, CaseIterable {
    /// Messages about the connection itself: the first message (`PeerHello`), rejections and pings.
    case control = 0
    /// Raft's messages except snapshots. They have priority over the queued messages of other streams.
    case raft = 1
    /// Lease operations for the leader.
    case leaseRequests = 2
    /// Outcomes of lease operations.
    case leaseResponses = 3
    /// Messages that are published on a topic; see `Topics`.
    case topics = 4
    /// Raft's snapshots.
    case snapshots = 5

    /// The maximum size of one received message, in bytes. A larger message closes the connection.
    var messageLimit: Int {
        switch self {
        case .control: 4 << 10
        case .raft: 16 << 20
        case .leaseRequests, .leaseResponses, .topics: 1 << 20
        case .snapshots: 1 << 30
        }
    }

    /// The maximum total size of this stream's queued messages for one controller, in bytes. But an empty queue accepts
    /// a message of any size. For snapshots the limit is 0, so only one snapshot can be queued at a time.
    ///
    /// Small Raft messages are accepted even if the queue is full; see `SendQueue.smallMessageBytes`.
    var queueLimit: Int {
        switch self {
        case .control, .raft: 16 << 20
        case .leaseRequests, .leaseResponses, .topics: 8 << 20
        case .snapshots: 0
        }
    }
}

/// A part of a message. Large messages are divided into several frames, so that Raft's messages can be sent between two
/// of these frames.
///
/// The format is big-endian: 4 bytes for the length of the content, and then the content. The content consists of 1
/// byte for the stream, 4 bytes for `remaining`, and the payload. A frame needs no checksum, because TLS detects
/// damage.
struct Frame: Hashable, Sendable {
    /// The largest payload that is accepted, in bytes.
    static let payloadLimit = 64 << 10
    /// The number of bytes before the payload.
    static let headerBytes = 9
    /// The number of bytes before the content, which contain its length.
    fileprivate static let prefixBytes = 4

    var stream: PeerStream
    /// The number of bytes of the same message that follow in later frames. 0 in the last frame of a message.
    var remaining: Int
    var payload: ByteBuffer
}

/// The reason why received bytes are not a valid frame.
enum FrameError: Error, Hashable, CustomStringConvertible {
    case tooLong(Int, limit: Int)
    case tooShort
    case unknownStream(UInt8)

    var description: String {
        switch self {
        case .tooLong(let length, let limit): "a frame of \(length) bytes, but the limit is \(limit)"
        case .tooShort: "a frame without a header"
        case .unknownStream(let stream): "a frame of the unknown stream \(stream)"
        }
    }
}

extension ByteBuffer {
    /// Removes and returns the next frame, or returns `nil` if it is incomplete. After an error, the caller must close
    /// the connection.
    mutating func readFrame() throws(FrameError) -> Frame? {
        let start = self.readerIndex
        guard let length = self.getInteger(at: start, as: UInt32.self).map({ Int($0) }) else { return nil }
        let limit = Frame.payloadLimit + Frame.headerBytes - Frame.prefixBytes
        // Check the length before the content has arrived. Otherwise a wrong length would make this controller wait
        // for bytes that never arrive.
        guard length <= limit else { throw .tooLong(length, limit: limit) }
        guard var content = self.getSlice(at: start + Frame.prefixBytes, length: length)
        else { return nil }
        self.moveReaderIndex(forwardBy: Frame.prefixBytes + length)
        guard let (number, remaining) = content.readMultipleIntegers(as: (UInt8, UInt32).self) else {
            throw .tooShort
        }
        guard let stream = PeerStream(rawValue: number) else { throw .unknownStream(number) }
        return Frame(stream: stream, remaining: Int(remaining), payload: content)
    }

    mutating func writeFrame(_ stream: PeerStream, remaining: Int = 0, _ payload: some Collection<UInt8>) {
        let length = Frame.headerBytes - Frame.prefixBytes + payload.count
        self.writeMultipleIntegers(UInt32(length), stream.rawValue, UInt32(remaining))
        self.writeBytes(payload)
    }
}
