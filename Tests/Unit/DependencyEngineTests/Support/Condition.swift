import Dispatch

/// Blocks each thread that calls `wait` until `open` is called. Only for tests that need a blocked thread.
final class Condition: Sendable {
    private let semaphore = DispatchSemaphore(value: 0)

    func wait() {
        self.semaphore.wait()
        self.semaphore.signal()
    }

    func open() { self.semaphore.signal() }
}
