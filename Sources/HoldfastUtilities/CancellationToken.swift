import Synchronization

/// A cancellation flag for one client, usually a connection. Thread-safe.
///
/// After `cancel()`, operations of this client that still wait in a queue on this controller are dropped.
package final class CancellationToken: Sendable {
    private let flag = Atomic<Bool>(false)

    package init() {}

    package var isCancelled: Bool { self.flag.load(ordering: .relaxed) }

    /// Sets the flag. It cannot be reset.
    package func cancel() { self.flag.store(true, ordering: .relaxed) }
}
