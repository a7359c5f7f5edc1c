#if os(macOS)
    import Darwin

    // `Linux.swift` describes these declarations.

    // MARK: Clocks

    /// On macOS, this clock continues while the machine sleeps.
    let clockSinceBoot = CLOCK_MONOTONIC

    func initializeCondition(_ condition: UnsafeMutablePointer<pthread_cond_t>) { pthread_cond_init(condition, nil) }

    func waitForCondition(
        _ condition: UnsafeMutablePointer<pthread_cond_t>,
        _ mutex: borrowing PosixMutex,
        until deadline: Duration
    ) -> Bool {
        var remaining = makeTimespec(max(deadline - readClock(CLOCK_MONOTONIC), .zero))
        return pthread_cond_timedwait_relative_np(condition, mutex.pointer, &remaining) == 0
    }

    // MARK: Threads

    func createThread(argument: UnsafeMutableRawPointer) -> Bool {
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        defer { pthread_attr_destroy(&attributes) }
        // Use the same size as Linux, instead of 512 kB.
        pthread_attr_setstacksize(&attributes, 8 << 20)
        var thread: pthread_t?
        return pthread_create(&thread, &attributes, { runThread($0) }, argument) == 0
    }

    func nameCurrentThread(_ name: String) { pthread_setname_np(name) }

    package struct ThreadStatus: Sendable {
        private let thread: mach_port_t

        package static var current: ThreadStatus { ThreadStatus(thread: pthread_mach_thread_np(pthread_self())) }

        package var isComputing: Bool {
            var info = thread_basic_info()
            let capacity = MemoryLayout<thread_basic_info>.size / MemoryLayout<integer_t>.size
            var count = mach_msg_type_number_t(capacity)
            let result = withUnsafeMutablePointer(to: &info) { pointer in
                pointer.withMemoryRebound(to: integer_t.self, capacity: capacity) {
                    thread_info(self.thread, thread_flavor_t(THREAD_BASIC_INFO), $0, &count)
                }
            }
            return result == KERN_SUCCESS && info.run_state == TH_STATE_RUNNING
        }
    }

    package let coreCount = max(sysconf(_SC_NPROCESSORS_ONLN), 1)
#endif
