import Glibc

/// A semaphore whose time-out is not affected by changes of the system's date and time. Thread-safe.
///
/// `DispatchSemaphore` waits until a date on the wall clock; see findings/dispatch-semaphore-uses-wall-clock.sh.
package final class MonotonicSemaphore: @unchecked Sendable {
    // `mutex` guards `count` and `condition`.
    private let mutex = PosixMutex()
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    private var count = 0

    package init() {
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        defer { pthread_condattr_destroy(&attributes) }
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(self.condition, &attributes)
    }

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
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        let time = (Duration.seconds(now.tv_sec) + .nanoseconds(now.tv_nsec) + max(limit, .zero)).components
        var end = timespec(tv_sec: Int(time.seconds), tv_nsec: Int(time.attoseconds / 1_000_000_000))
        self.mutex.lock()
        defer { self.mutex.unlock() }
        while self.count == 0 {
            guard pthread_cond_timedwait(self.condition, self.mutex.pointer, &end) == 0 else { return false }
        }
        self.count -= 1
        return true
    }
}
