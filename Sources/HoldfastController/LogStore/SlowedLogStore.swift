import Glibc
package import HoldfastConsensus
import HoldfastUtilities

/// A log store that simulates a slower disk. Each write that appends entries takes at least the time `shortest`.
///
/// Use this only for tests and measurements. It limits the throughput of a cluster without using processor time.
package final class SlowedLogStore: LogStore {
    private let store: any LogStore
    private let shortest: Duration
    private let clock = ContinuousClock()

    package init(_ store: any LogStore, shortest: Duration) {
        self.store = store
        self.shortest = shortest
    }

    package func load() throws -> DurableState { try self.store.load() }

    package func loadSnapshot() throws -> Snapshot? { try self.store.loadSnapshot() }

    package func loadEntries(_ indexes: Range<LogIndex>) throws -> [Entry] { try self.store.loadEntries(indexes) }

    package func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws {
        try self.store.saveTermAndVote(term, votedFor)
    }

    package func write(_ writes: [LogWrite]) throws {
        let begun = self.clock.now
        try self.store.write(writes)
        let isAppend = writes.contains { if case .append = $0 { true } else { false } }
        guard isAppend else { return }
        Self.sleep(for: self.shortest - (self.clock.now - begun))
    }

    package func close() throws { try self.store.close() }

    private static func sleep(for duration: Duration) {
        guard duration > .zero else { return }
        var left = makeTimespec(duration)
        var rest = timespec()
        while nanosleep(&left, &rest) != 0, errno == EINTR { left = rest }
    }
}
