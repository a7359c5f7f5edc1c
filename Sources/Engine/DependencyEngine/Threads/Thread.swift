import Glibc

/// Identifies a thread of this process while the thread runs.
struct ThreadID: Equatable, @unchecked Sendable {
    // `@unchecked Sendable`, because `pthread_t` is a pointer on some platforms. It is only compared.
    private let thread: pthread_t

    static var current: ThreadID { ThreadID(thread: pthread_self()) }

    static func == (left: ThreadID, right: ThreadID) -> Bool { pthread_equal(left.thread, right.thread) != 0 }
}

/// The number of processor cores of this computer.
let coreCount = max(Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))), 1)

/// Runs `body` on a new thread. On Linux, tools such as `top` show its name.
///
/// - Returns: False if the system cannot create another thread.
@discardableResult
func startThread(name: String, _ body: @escaping @Sendable () -> Void) -> Bool {
    let start = Unmanaged.passRetained(
        ThreadStart {
            // Swift's module for the C library declares neither `pthread_setname_np` nor `prctl`.
            if let file = fopen("/proc/thread-self/comm", "we") {
                fputs(name, file)
                fclose(file)
            }
            body()
        }
    )
    var thread = pthread_t()
    let status = pthread_create(&thread, nil, runThread, start.toOpaque())
    if status != 0 { start.release() }
    return status == 0
}

private final class ThreadStart: Sendable {
    let body: @Sendable () -> Void

    init(body: @escaping @Sendable () -> Void) {
        self.body = body
    }
}

private typealias ThreadArgument = UnsafeMutableRawPointer?

private func runThread(_ argument: ThreadArgument) -> UnsafeMutableRawPointer? {
    // The system releases the memory of a detached thread when the thread ends.
    pthread_detach(pthread_self())
    let argument: UnsafeMutableRawPointer? = argument
    if let argument { Unmanaged<ThreadStart>.fromOpaque(argument).takeRetainedValue().body() }
    return nil
}

/// Decides whether a thread without work should look for work again instead of sleeping.
///
/// Under load, waking a thread takes longer than a few attempts. But if work arrives only now and then, these attempts waste
/// processor time.
struct IdlePolicy {
    private var attempts = 0
    /// How often the thread has found work since its last long sleep.
    private var recentWork = 0

    var shouldSleep: Bool { self.recentWork < 16 || self.attempts >= 20 }

    mutating func foundWork() { (self.attempts, self.recentWork) = (0, self.recentWork + 1) }

    /// Lets other threads run before the next attempt.
    mutating func yield() {
        self.attempts += 1
        sched_yield()
    }

    /// Calls `wait`, which must block the thread until there may be work.
    mutating func sleep(_ wait: () -> Void) {
        if ContinuousClock().measure(wait) > .milliseconds(1) { self.recentWork = 0 }
        self.attempts = 0
    }
}
