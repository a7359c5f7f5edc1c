import HoldfastUtilities
import NIOCore
import Testing

@testable import HoldfastController

@Suite struct SendQueueTests {
    /// Decodes the frames that one write contains.
    private static func frames(_ write: SendQueue.Write?) throws -> [Frame] {
        var frames: [Frame] = []
        var buffer = write?.buffer ?? ByteBuffer()
        while let frame = try buffer.readFrame() { frames.append(frame) }
        return frames
    }

    /// Returns the payloads that `sendQueue` would send until it is empty.
    private static func payloads(_ sendQueue: SendQueue) throws -> [String] {
        var (sendQueue, payloads) = (sendQueue, [String]())
        while let write = sendQueue.next() { payloads += try Self.frames(write).map { String(buffer: $0.payload) } }
        return payloads
    }

    private static func message(_ text: String, key: UInt8? = nil) -> OutgoingMessage {
        OutgoingMessage(Array(text.utf8), key: key)
    }

    @Test("messages of one stream are sent in order, and Raft's before those of other streams")
    func order() throws {
        var sendQueue = SendQueue()
        for (text, stream) in [("a", PeerStream.topics), ("b", .topics), ("1", .raft), ("2", .raft)] {
            #expect(sendQueue.append(Self.message(text), on: stream, isConnected: true) == true)
        }
        #expect(try Self.payloads(sendQueue) == ["1", "2", "a", "b"])
    }

    @Test("while a snapshot is sent, each write has few bytes of it, and other messages are sent between its parts")
    func largeMessage() throws {
        var sendQueue = SendQueue()
        let data = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 / 100) }
        let sent = Locked<Bool?>(nil)
        let snapshot = OutgoingMessage(data, trailer: [1, 2, 3]) { result in sent.withLock { $0 = result } }
        #expect(sendQueue.append(snapshot, on: .snapshots, isConnected: true) == true)
        var received: [UInt8] = []
        while let write = sendQueue.next() {
            let frames = try Self.frames(write)
            #expect(frames.map(\.payload.readableBytes).reduce(0, +) <= SendQueue.otherBytesPerWrite + 2)
            #expect(frames.first?.stream == (received.isEmpty ? .snapshots : .raft))
            for frame in frames where frame.stream == .snapshots {
                received += frame.payload.readableBytesView
                #expect(frame.remaining == data.count + 3 - received.count)
            }
            for completion in write.completions { completion(true) }
            if received.count < data.count {
                #expect(sendQueue.append(Self.message("hb"), on: .raft, isConnected: true) == true)
                #expect(sendQueue.append(Self.message("lease"), on: .leaseRequests, isConnected: true) == true)
            }
            #expect(sent.withLock { $0 } == (received.count == data.count + 3 ? true : nil))
        }
        #expect(received == data + [1, 2, 3])
    }

    @Test("above the queue limit, new messages are dropped, but votes are still accepted")
    func limits() {
        var sendQueue = SendQueue()
        let half = [UInt8](repeating: 0, count: PeerStream.raft.queueLimit / 2 + 1)
        #expect(sendQueue.append(OutgoingMessage(half, key: 1), on: .raft, isConnected: true) == true)
        #expect(sendQueue.append(OutgoingMessage(half, key: 1), on: .raft, isConnected: true) == false)
        #expect(sendQueue.append(Self.message("vote", key: 2), on: .raft, isConnected: true) == true)
        #expect(sendQueue.append(Self.message("other stream"), on: .topics, isConnected: true) == true)
        // The queue accepts a snapshot of any size, but only one snapshot at a time.
        #expect(sendQueue.append(OutgoingMessage(half), on: .snapshots, isConnected: true) == true)
        #expect(sendQueue.append(Self.message("next"), on: .snapshots, isConnected: true) == false)
    }

    @Test("without a connection, only the newest message with each key is kept")
    func disconnected() throws {
        var sendQueue = SendQueue()
        for index in 0..<50 { _ = sendQueue.append(Self.message("e\(index)", key: 1), on: .raft, isConnected: false) }
        #expect(sendQueue.append(Self.message("vote", key: 2), on: .raft, isConnected: false) == true)
        #expect(sendQueue.append(Self.message("lease"), on: .leaseRequests, isConnected: false) == false)
        #expect(try Self.payloads(sendQueue) == ["e49", "vote"])
    }

    @Test("when the connection is lost, the newest message with each key is kept, and sent from its beginning")
    func connectionLost() throws {
        var sendQueue = SendQueue()
        let large = String(repeating: "x", count: SendQueue.raftBytesPerWrite + 1)
        for (text, key) in [("old", 1), (large, 1), ("vote", 2)] as [(String, UInt8)] {
            #expect(sendQueue.append(Self.message(text, key: key), on: .raft, isConnected: true) == true)
        }
        _ = sendQueue.next()
        #expect(sendQueue.append(Self.message("lease"), on: .leaseRequests, isConnected: true) == true)
        #expect(sendQueue.disconnect().count == 1)
        #expect(try Self.payloads(sendQueue).joined() == large + "vote")
    }
}
