import Glibc

/// Protects a value that many threads can read at the same time. Thread-safe.
///
/// A waiting writer goes before new readers, so a thread must not read again while it is reading.
final class ReadWriteLock<Value: Sendable>: Sendable {
    // `lock` guards `value`. The C library allows any thread to use the lock itself.
    private nonisolated(unsafe) var value: Value
    private nonisolated(unsafe) let lock = UnsafeMutablePointer<pthread_rwlock_t>.allocate(capacity: 1)

    init(_ value: Value) {
        self.value = value
        var attributes = pthread_rwlockattr_t()
        pthread_rwlockattr_init(&attributes)
        pthread_rwlockattr_setkind_np(&attributes, Int32(PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP))
        precondition(pthread_rwlock_init(self.lock, &attributes) == 0)
        pthread_rwlockattr_destroy(&attributes)
    }

    deinit {
        pthread_rwlock_destroy(self.lock)
        self.lock.deallocate()
    }

    func read<Result>(_ body: (borrowing Value) throws -> Result) rethrows -> Result {
        precondition(pthread_rwlock_rdlock(self.lock) == 0)
        defer { pthread_rwlock_unlock(self.lock) }
        return try body(self.value)
    }

    func write<Result>(_ body: (inout Value) -> Result) -> Result {
        precondition(pthread_rwlock_wrlock(self.lock) == 0)
        defer { pthread_rwlock_unlock(self.lock) }
        return body(&self.value)
    }
}
