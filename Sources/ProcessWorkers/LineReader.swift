import DependencyEngine
import Glibc
import HoldfastUtilities
import NIOCore
import NIOPosix

/// Reads the lines of a pipe or a socket without blocking a thread.
struct LineReader: Sendable {
    private let input: NIOAsyncChannel<ByteBuffer, Never>

    /// Reads from a duplicate of `descriptor`, and closes the duplicate at the end of the input. Both descriptors
    /// become non-blocking.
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
    ///
    /// - Parameter line: collects the bytes of each line.
    func forEachLine(splittingAt limit: Int, in line: UnfinishedLine = .init(), _ body: ([UInt8]) async -> Void) async {
        var rate = TokenBucket(capacity: 1_000, interval: .microseconds(100))
        try? await self.input.executeThenClose { buffers, _ in
            for try await buffer in buffers {
                var rest = Array(buffer: buffer)[...]
                while !rest.isEmpty {
                    let piece = rest.prefix(limit - line.count).prefix { $0 != UInt8(ascii: "\n") && $0 != 0 }
                    rest = rest.dropFirst(piece.count)
                    let bytes: [UInt8]
                    if line.count + piece.count < limit, rest.popFirst() != nil {
                        bytes = line.take() + piece
                    } else {
                        line.append(piece)
                        guard line.count == limit else { continue }
                        bytes = line.split()
                    }
                    if !bytes.isEmpty { await body(bytes) }
                    let pause = rate.reserve(1, now: .sinceBoot())
                    if pause > .milliseconds(10) { try await EngineClock.real.sleep(for: pause) }
                }
            }
        }
        if line.count > 0 { await body(line.take()) }
    }

    /// Calls `body` with one or more whole lines at a time, until the input ends. Each line ends with a line feed. This
    /// method adds one if the last line lacks it, and to split a line that exceeds `limit` bytes.
    ///
    /// - Parameter line: collects the bytes after the last line feed.
    func forEachBatch(splittingAt limit: Int, in line: UnfinishedLine, _ body: ([UInt8]) async -> Void) async {
        let lineFeed = UInt8(ascii: "\n")
        try? await self.input.executeThenClose { buffers, _ in
            for try await buffer in buffers {
                let bytes = Array(buffer: buffer)
                let end = bytes.lastIndex(of: lineFeed) ?? -1
                if end >= 0 { await body(line.take() + bytes[...end]) }
                line.append(bytes[(end + 1)...])
                if line.count > limit { await body(line.split() + [lineFeed]) }
            }
        }
        if line.count > 0 { await body(line.take() + [lineFeed]) }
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

    /// Stops reading after a second, even if a process still has the other end open.
    func closeSoon() {
        let channel = self.input.channel
        channel.eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
    }
}
