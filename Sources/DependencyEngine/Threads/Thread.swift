#if canImport(Darwin)
    import Darwin
#elseif canImport(Musl)
    import Musl
#else
    import Glibc
#endif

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
            #if os(Linux)
                // Swift's module for the C library declares neither `pthread_setname_np` nor `prctl`.
                if let file = fopen("/proc/thread-self/comm", "we") {
                    fputs(name, file)
                    fclose(file)
                }
            #endif
            body()
        }
    )
    #if canImport(Darwin)
        var thread: pthread_t?
    #else
        var thread = pthread_t()
    #endif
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

#if canImport(Darwin)
    private typealias ThreadArgument = UnsafeMutableRawPointer
#else
    private typealias ThreadArgument = UnsafeMutableRawPointer?
#endif

private func runThread(_ argument: ThreadArgument) -> UnsafeMutableRawPointer? {
    // The system releases the memory of a detached thread when the thread ends.
    pthread_detach(pthread_self())
    let argument: UnsafeMutableRawPointer? = argument
    if let argument { Unmanaged<ThreadStart>.fromOpaque(argument).takeRetainedValue().body() }
    return nil
}
