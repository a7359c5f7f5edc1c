import DependencyEngine
import Glibc
import HoldfastUtilities
import NIOCore
import NIOPosix

/// Reads the lines of a pipe or a socket without blocking a thread.
struct LineReader: Sendable {
    private let input: NIOAsyncChannel<ByteBuffer, Never>

    /// Reads from a copy of `descriptor`, which is closed at the end of the input. Both become non-blocking.
    init(copyOf descriptor: Int32) async throws {
        let copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 3)
        guard copy >= 0 else { throw ProgramError("cannot copy a descriptor", errno) }
        self.input = try await NIOPipeBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .takingOwnershipOfDescriptor(input: copy) { channel in
                channel.eventLoop.makeCompletedFuture { try NIOAsyncChannel(wrappingChannelSynchronously: channel) }
            }
    }

    /// Calls `body` for each line that is not empty, until the input ends. Lines of more than `limit` bytes are split.
    /// A zero byte also ends a line, as it does for journald.
    ///
    /// Reads at most 10,000 lines a second, so that a program cannot use all of the agent's time.
    func forEachLine(splittingAt limit: Int, _ body: ([UInt8]) async -> Void) async {
        var line: [UInt8] = []
        var rate = TokenBucket(capacity: 1_000, interval: .microseconds(100))
        try? await self.input.executeThenClose { buffers, _ in
            for try await buffer in buffers {
                for byte in Array(buffer: buffer) {
                    let isEnd = byte == UInt8(ascii: "\n") || byte == 0
                    if !isEnd { line.append(byte) }
                    guard isEnd || line.count == limit else { continue }
                    if !line.isEmpty { await body(exchange(&line, with: [])) }
                    let pause = rate.reserve(1, now: .sinceBoot())
                    if pause > .milliseconds(10) { try await EngineClock.real.sleep(for: pause) }
                }
            }
        }
        if !line.isEmpty { await body(line) }
    }

    /// Calls `body` with one or more whole lines at a time, until the input ends. Each line ends with a line feed, which is added to the
    /// last one if necessary, and whenever a line exceeds `limit` bytes.
    func forEachBatch(splittingAt limit: Int, _ body: ([UInt8]) async -> Void) async {
        let lineFeed = UInt8(ascii: "\n")
        var rest: [UInt8] = []
        try? await self.input.executeThenClose { buffers, _ in
            for try await buffer in buffers {
                let bytes = Array(buffer: buffer)
                if let end = bytes.lastIndex(of: lineFeed) {
                    await body(exchange(&rest, with: Array(bytes[(end + 1)...])) + bytes[...end])
                } else {
                    rest += bytes
                    if rest.count > limit { await body(exchange(&rest, with: []) + [lineFeed]) }
                }
            }
        }
        if !rest.isEmpty { await body(rest + [lineFeed]) }
    }

    /// Returns the whole input, or nil as soon as it has more than `limit` bytes.
    func bytes(upTo limit: Int) async -> [UInt8]? {
        var bytes: [UInt8] = []
        try? await self.input.executeThenClose { buffers, _ in
            for try await buffer in buffers {
                bytes += buffer.readableBytesView
                if bytes.count > limit { return }
            }
        }
        return bytes.count > limit ? nil : bytes
    }

    /// Ends the input after a second, even if it still has a writer.
    func closeSoon() {
        let channel = self.input.channel
        channel.eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
    }
}
