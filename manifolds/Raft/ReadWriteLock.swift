import Glibc

/// Protects a value that many threads can read at the same time. Thread-safe.
///
/// A waiting writer goes before new readers, so a thread must not read again while it is reading.
final class ReadWriteLock<Value: Sendable & ~Copyable>: Sendable {
    // `lock` guards `value`. The C library allows any thread to use the lock itself.
    // With a stored property instead of a pointer, the compiler would copy the value for each read.
    private nonisolated(unsafe) let value = UnsafeMutablePointer<Value>.allocate(capacity: 1)
    private nonisolated(unsafe) let lock = UnsafeMutablePointer<pthread_rwlock_t>.allocate(capacity: 1)

    init(_ value: consuming Value) {
        self.value.initialize(to: value)
        var attributes = pthread_rwlockattr_t()
        pthread_rwlockattr_init(&attributes)
        pthread_rwlockattr_setkind_np(&attributes, Int32(PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP))
        Self.check(pthread_rwlock_init(self.lock, &attributes))
        pthread_rwlockattr_destroy(&attributes)
    }

    deinit {
        pthread_rwlock_destroy(self.lock)
        self.lock.deallocate()
        self.value.deinitialize(count: 1).deallocate()
    }

    func read<Result>(_ body: (borrowing Value) throws -> Result) rethrows -> Result {
        Self.check(pthread_rwlock_rdlock(self.lock))
        defer { pthread_rwlock_unlock(self.lock) }
        return try body(self.value.pointee)
    }

    func write<Result>(_ body: (inout Value) -> Result) -> Result {
        Self.check(pthread_rwlock_wrlock(self.lock))
        defer { pthread_rwlock_unlock(self.lock) }
        return body(&self.value.pointee)
    }

    private static func check(_ status: Int32) {
        precondition(status == 0, "a read-write lock has failed with error \(status)")
    }
}
