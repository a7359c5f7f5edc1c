// The calls of the C library that are the same on all systems. `Linux.swift` and `MacOS.swift` declare the rest.

#if os(Linux)
    package import Glibc
#else
    package import Darwin
#endif

// MARK: Clocks and locks

func readClock(_ clock: clockid_t) -> Duration {
    var time = timespec()
    clock_gettime(clock, &time)
    return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
}

package func makeTimespec(_ duration: Duration) -> timespec {
    let (seconds, attoseconds) = duration.components
    return timespec(tv_sec: Int(seconds), tv_nsec: Int(attoseconds / 1_000_000_000))
}

@usableFromInline struct PosixMutex: ~Copyable {
    let pointer = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)

    @usableFromInline init() {
        let status = pthread_mutex_init(self.pointer, nil)
        precondition(status == 0, "failed to create a mutex")
    }

    deinit {
        pthread_mutex_destroy(self.pointer)
        self.pointer.deallocate()
    }

    @usableFromInline func lock() { pthread_mutex_lock(self.pointer) }
    @usableFromInline func unlock() { pthread_mutex_unlock(self.pointer) }
}

// MARK: Threads

/// Identifies a thread of this process while the thread runs.
package struct ThreadID: Equatable, @unchecked Sendable {
    // `@unchecked Sendable`, because `pthread_t` is a pointer on some platforms. It is only compared.
    private let thread: pthread_t

    package static var current: ThreadID { ThreadID(thread: pthread_self()) }

    package static func == (left: ThreadID, right: ThreadID) -> Bool { pthread_equal(left.thread, right.thread) != 0 }
}

/// Runs `body` on a new thread. Tools such as `top` show its name.
///
/// - Returns: False if the system cannot create another thread.
@discardableResult
package func startThread(name: String, _ body: @escaping @Sendable () -> Void) -> Bool {
    let start = Unmanaged.passRetained(ThreadStart(name: name, body: body))
    let hasStarted = createThread(argument: start.toOpaque())
    if !hasStarted { start.release() }
    return hasStarted
}

private final class ThreadStart: Sendable {
    let name: String
    let body: @Sendable () -> Void

    init(name: String, body: @escaping @Sendable () -> Void) { (self.name, self.body) = (name, body) }
}

/// The main function of the threads that `startThread` creates.
func runThread(_ argument: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
    // The system releases the memory of a detached thread when the thread ends.
    pthread_detach(pthread_self())
    guard let start = argument.map({ Unmanaged<ThreadStart>.fromOpaque($0).takeRetainedValue() }) else { return nil }
    nameCurrentThread(start.name)
    start.body()
    return nil
}

// MARK: The process

func describe(_ code: POSIXErrorCode) -> String { String(cString: strerror(code.rawValue)) }

package let hasProcessIDOne = getpid() == 1

/// Ends the process after it has called the functions that were registered with `atexit`.
package func exitProcess(_ status: Int32) -> Never { exit(status) }

package func exitProcessImmediately(_ status: Int32) -> Never { _exit(status) }

// MARK: Files

/// Whether it is certain that nothing exists at `path`. False if the system cannot tell, for example because the disk
/// does not answer. A read of the file then reports the error.
package func isMissing(path: String) -> Bool { access(path, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR) }
