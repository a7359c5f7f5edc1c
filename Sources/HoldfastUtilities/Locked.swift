/// A value that is protected by a mutex. The mutex is not recursive. `docs/contributing/architecture.md` gives the
/// order of nested locks.
///
/// This is the only kind of lock in the package. The engine does not depend on SwiftNIO and so cannot use its lock, and
/// ThreadSanitizer reports false data races with `Synchronization.Mutex`. For a closure, use `LockedClosure`.
@usableFromInline package final class Locked<State> {
    @usableFromInline var state: State
    @usableFromInline let mutex = PosixMutex()

    @inlinable package init(_ state: State) { self.state = state }

    @inlinable
    package func withLock<Result, Failure>(_ body: (inout State) throws(Failure) -> Result) throws(Failure) -> Result {
        self.mutex.lock()
        defer { self.mutex.unlock() }
        return try body(&self.state)
    }
}

// `mutex` guards `state`.
extension Locked: @unchecked Sendable where State: Sendable {}
