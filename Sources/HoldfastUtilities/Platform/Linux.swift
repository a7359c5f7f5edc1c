#if os(Linux)
    import Glibc

    // MARK: Clocks

    /// A clock that continues while the machine is suspended.
    let clockSinceBoot = CLOCK_BOOTTIME

    /// Initializes a condition variable for `waitForCondition`.
    func initializeCondition(_ condition: UnsafeMutablePointer<pthread_cond_t>) {
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        defer { pthread_condattr_destroy(&attributes) }
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(condition, &attributes)
    }

    /// Returns false if `CLOCK_MONOTONIC` has reached `deadline` first.
    func waitForCondition(
        _ condition: UnsafeMutablePointer<pthread_cond_t>,
        _ mutex: borrowing PosixMutex,
        until deadline: Duration
    ) -> Bool {
        var end = makeTimespec(deadline)
        return pthread_cond_timedwait(condition, mutex.pointer, &end) == 0
    }

    // MARK: Threads

    func createThread(argument: UnsafeMutableRawPointer) -> Bool {
        var thread = pthread_t()
        return pthread_create(&thread, nil, { runThread($0) }, argument) == 0
    }

    func nameCurrentThread(_ name: String) {
        // Use /proc, because Swift's module for the C library declares neither `pthread_setname_np` nor `prctl`.
        guard let file = fopen("/proc/thread-self/comm", "we") else { return }
        fputs(name, file)
        fclose(file)
    }

    /// Lowers the priority of the calling thread, if the system permits this. The engine does not use this function.
    ///
    /// - Parameter niceness: the nice value. With 5, this thread gets a third as much processor time as a competing
    ///   normal thread. With 10, it gets a ninth.
    package func lowerThreadPriority(niceness: Int32) {
        setpriority(numericCast(PRIO_PROCESS.rawValue), 0, niceness)
    }

    /// Lets other threads find out whether a thread is runnable or blocked.
    package struct ThreadStatus: Sendable {
        private let path: String

        package static var current: ThreadStatus {
            var link = [UInt8](repeating: 0, count: 64)
            let count = max(readlink("/proc/thread-self", &link, link.count), 0)
            return ThreadStatus(path: "/proc/\(String(decoding: link.prefix(count), as: UTF8.self))/stat")
        }

        /// Whether the thread uses a core or waits for one. False if it is blocked, or if /proc is not available.
        package var isComputing: Bool {
            let file = open(self.path, O_RDONLY | O_CLOEXEC)
            guard file >= 0 else { return false }
            defer { close(file) }
            var bytes = [UInt8](repeating: 0, count: 64)
            // In the file, the thread's state follows the thread's name, which is in parentheses; see proc_pid_stat(5).
            guard read(file, &bytes, bytes.count) > 0, let end = bytes.lastIndex(of: UInt8(ascii: ")")) else {
                return false
            }
            return bytes[end...].starts(with: ") R".utf8)
        }
    }

    /// The number of processor cores that this process can use.
    package let coreCount = usableCores(online: sysconf(Int32(_SC_NPROCESSORS_ONLN))) { path in
        guard let file = fopen(path, "re") else { return "" }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 16_384)
        let count = fread(&bytes, 1, bytes.count, file)
        return String(decoding: bytes.prefix(count), as: UTF8.self)
    }

    /// Limits the number of cores by the affinity of the process, and by the quotas of its control group and that
    /// group's parents.
    ///
    /// - Parameter read: returns the text of a file, or an empty text if the file is missing.
    package func usableCores(online: Int, read: (String) -> String) -> Int {
        func value(after key: String, in path: String) -> Substring? {
            read(path).split(separator: "\n").first { $0.hasPrefix(key) }?.dropFirst(key.count)
        }
        var count = online
        if let mask = value(after: "Cpus_allowed:", in: "/proc/self/status") {
            count = min(count, mask.compactMap(\.hexDigitValue?.nonzeroBitCount).reduce(0, +))
        }
        let group = value(after: "0::", in: "/proc/self/cgroup")?.split(separator: "/") ?? []
        var quotas = (0...group.count).map {
            read("/sys/fs/cgroup/\((group.prefix($0) + ["cpu.max"]).joined(separator: "/"))")
        }
        // With version 1 of control groups, the quota and its period are in two files instead of `cpu.max`.
        quotas.append(read("/sys/fs/cgroup/cpu/cpu.cfs_quota_us") + read("/sys/fs/cgroup/cpu/cpu.cfs_period_us"))
        for quota in quotas {
            let times = quota.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }.filter { $0 > 0 }
            if times.count == 2 { count = min(count, (times[0] - 1) / times[1] + 1) }
        }
        return max(count, 1)
    }
#endif
