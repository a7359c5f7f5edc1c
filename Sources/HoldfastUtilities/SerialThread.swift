/// A thread that runs closures and tasks one at a time, until the process ends. Thread-safe.
///
/// Use it for work that must continue at the limit of processes. If a `DispatchQueue` or Swift's pool cannot create a
/// thread, the caller sleeps until that works. This type never makes its caller wait.
package final class SerialThread: TaskExecutor {
    private let name: String
    private let state = Locked((work: [@Sendable () -> Void](), isRunning: false))
    private let wakeUp = MonotonicSemaphore()

    /// Creates the value without starting its thread.
    package init(name: String) { self.name = name }

    /// Starts the thread unless it runs. Returns false if the system cannot create another thread.
    @discardableResult
    package func start() -> Bool {
        self.state.withLock { state in
            if !state.isRunning { state.isRunning = startThread(name: self.name) { self.run() } }
            return state.isRunning
        }
    }

    /// Calls `body` on the thread, after the work that was added earlier. Tries to start the thread if necessary.
    package func async(_ body: @escaping @Sendable () -> Void) {
        self.state.withLock { $0.work.append(body) }
        self.start()
        self.wakeUp.signal()
    }

    /// Blocks until the earlier work is done, or until `limit` has passed.
    package func flush(within limit: Duration) {
        let done = MonotonicSemaphore()
        self.async { done.signal() }
        done.wait(upTo: limit)
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    private func run() {
        while true {
            self.wakeUp.wait(upTo: .seconds(86_400))
            for body in self.state.withLock({ exchange(&$0.work, with: []) }) { body() }
        }
    }
}
