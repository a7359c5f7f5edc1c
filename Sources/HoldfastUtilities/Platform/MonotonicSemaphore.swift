#if os(Linux)
    import Glibc
#else
    import Darwin
#endif

/// A semaphore whose time-out is not affected by changes of the system's date and time. Thread-safe.
///
/// In Swift 6.3.1 on Linux, the time-out of `DispatchSemaphore` is a date on the wall clock.
package final class MonotonicSemaphore: @unchecked Sendable {
    // `mutex` guards `count` and `condition`.
    private let mutex = PosixMutex()
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    private var count = 0

    package init() { initializeCondition(self.condition) }

    deinit {
        pthread_cond_destroy(self.condition)
        self.condition.deallocate()
    }

    package func signal() {
        self.mutex.lock()
        self.count += 1
        self.mutex.unlock()
        pthread_cond_signal(self.condition)
    }

    /// Blocks until there is a signal, and consumes it. Returns false if `limit` has passed first.
    @discardableResult
    package func wait(upTo limit: Duration) -> Bool {
        let deadline = readClock(CLOCK_MONOTONIC) + max(limit, .zero)
        self.mutex.lock()
        defer { self.mutex.unlock() }
        while self.count == 0 {
            guard waitForCondition(self.condition, self.mutex, until: deadline) else { return false }
        }
        self.count -= 1
        return true
    }
}
