import NIOConcurrencyHelpers
import Synchronization
import Utilities

/// Limits the total rate of requests and the total memory of several connections, such as those of one account. Thread-safe.
///
/// Work is measured in bytes. Requests and new connections count as a fixed number of bytes, in addition to their size.
package final class ClientBudget: Sendable {
    static let requestBytes = 1 << 10
    /// The cost of a TLS handshake. It includes the first requests of the connection, up to the same number of bytes.
    static let connectionBytes = 8 << 10
    /// The lowest cost of one read from a socket.
    static let readBytes = 256

    private let bucket: NIOLockedValueBox<TokenBucket>
    private let memoryLimit: Int
    private let memory = Atomic(0)
    private let delays = Atomic(0)

    /// Creates a budget that allows bursts of two seconds' worth of bytes.
    package init(bytesPerSecond: Int, memoryBytes: Int = .max) {
        self.bucket = .init(TokenBucket(capacity: 2 * bytesPerSecond, interval: .seconds(1) / bytesPerSecond))
        self.memoryLimit = memoryBytes
    }

    /// Counts work, and returns how long the client must wait before it can continue.
    package func charge(_ bytes: Int) -> Duration {
        let delay = self.bucket.withLockedValue { $0.reserve(bytes, now: .sinceBoot()) }
        if delay > .zero { self.delays.add(1, ordering: .relaxed) }
        return delay
    }

    package func refund(_ bytes: Int) { self.bucket.withLockedValue { $0.refund(bytes) } }

    /// Whether the budget is in the same state as a new one.
    package var isUnused: Bool { self.bucket.withLockedValue { $0.isFull(now: .sinceBoot()) } }

    /// Returns how often a client had to wait since the last call.
    package func takeDelayCount() -> Int { self.delays.exchange(0, ordering: .relaxed) }

    /// Changes the amount of used memory. Returns false if it is above the limit.
    @discardableResult
    func addMemory(_ bytes: Int) -> Bool {
        self.memory.add(bytes, ordering: .relaxed).newValue <= self.memoryLimit
    }
}
