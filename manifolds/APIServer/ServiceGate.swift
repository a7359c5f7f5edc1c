import HoldfastUtilities
import Synchronization

/// Says whether the API server accepts new calls and connections. It does so until it begins to stop. Thread-safe.
final class ServiceGate: Sendable {
    private let isClosed = Atomic(false)
    private let waits = Locked<[UInt64: @Sendable () -> Void]>([:])

    var isOpen: Bool { !self.isClosed.load(ordering: .sequentiallyConsistent) }

    /// Registers a function that `close()` calls. The function must end the waiting calls of one connection, for
    /// example calls that wait until a lease is free. If the gate is closed already, the function is never called.
    ///
    /// - Parameter id: the id of the connection.
    func add(_ id: UInt64, endWaits: @escaping @Sendable () -> Void) {
        self.waits.withLock { $0[id] = endWaits }
    }

    func remove(_ id: UInt64) { self.waits.withLock { $0[id] = nil } }

    /// Closes the gate. From now on, all new calls and connections are rejected. Also ends calls that wait, for example
    /// until a lease is free, so that clients repeat them on another controller.
    func close() {
        self.isClosed.store(true, ordering: .sequentiallyConsistent)
        for endWaits in self.waits.withLock({ exchange(&$0, with: [:]) }).values { endWaits() }
    }
}
