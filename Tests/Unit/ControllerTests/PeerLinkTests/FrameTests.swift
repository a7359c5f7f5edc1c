import NIOCore
import Testing

@testable import HoldfastController

@Suite struct FrameTests {
    private static func bytes(_ text: String = "text") -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeFrame(.topics, remaining: 7, text.utf8)
        return buffer
    }

    private static func read(_ bytes: ByteBuffer) throws -> Frame? {
        var bytes = bytes
        return try bytes.readFrame()
    }

    @Test("a frame consists of its length, the stream, the remaining bytes and the payload")
    func format() {
        let bytes = Array(Self.bytes().readableBytesView)
        #expect(bytes.prefix(4) == [0, 0, 0, 9])
        #expect(Array(bytes.dropFirst(4)) == [4, 0, 0, 0, 7, 0x74, 0x65, 0x78, 0x74])
    }

    @Test("frames are decoded correctly, wherever the received bytes are split")
    func splits() throws {
        var all = Self.bytes("one")
        all.writeImmutableBuffer(Self.bytes("two"))
        for split in 0...all.readableBytes {
            var (buffer, payloads) = (ByteBuffer(), [String]())
            var rest = all
            for part in [rest.readSlice(length: split), rest] {
                buffer.writeImmutableBuffer(try #require(part))
                while let frame = try buffer.readFrame() { payloads.append(String(buffer: frame.payload)) }
            }
            #expect(payloads == ["one", "two"], "split at \(split)")
        }
    }

    @Test("a frame that is too long is rejected before its content arrives")
    func tooLong() {
        let length = Frame.payloadLimit + 6
        #expect(throws: FrameError.tooLong(length, limit: length - 1)) {
            try Self.read(ByteBuffer(integer: UInt32(length)))
        }
    }

    @Test("an unknown stream is rejected with its number")
    func unknownStream() throws {
        var bytes = Self.bytes()
        bytes.setInteger(99 as UInt8, at: 4)
        #expect(throws: FrameError.unknownStream(99)) { try Self.read(bytes) }
    }
}
