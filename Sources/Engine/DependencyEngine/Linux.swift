// This file contains the engine's own calls into the C library. To port the engine to another system, begin here.

import Glibc
import HoldfastCCrash

// MARK: Threads

/// Identifies a thread of this process while the thread runs.
struct ThreadID: Equatable, @unchecked Sendable {
    // `@unchecked Sendable`, because `pthread_t` is a pointer on some platforms. It is only compared.
    private let thread: pthread_t

    static var current: ThreadID { ThreadID(thread: pthread_self()) }

    static func == (left: ThreadID, right: ThreadID) -> Bool { pthread_equal(left.thread, right.thread) != 0 }
}

/// Lets other threads find out whether a thread is runnable or blocked.
struct ThreadStatus: Sendable {
    private let path: String

    static var current: ThreadStatus {
        var link = [UInt8](repeating: 0, count: 64)
        let count = max(readlink("/proc/thread-self", &link, link.count), 0)
        return ThreadStatus(path: "/proc/\(String(decoding: link.prefix(count), as: UTF8.self))/stat")
    }

    /// Whether the thread uses a core or waits for one. False if it is blocked, or if /proc is not available.
    var isComputing: Bool {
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
let coreCount = usableCores(online: sysconf(Int32(_SC_NPROCESSORS_ONLN))) { path in
    guard let file = fopen(path, "re") else { return "" }
    defer { fclose(file) }
    var bytes = [UInt8](repeating: 0, count: 16_384)
    let count = fread(&bytes, 1, bytes.count, file)
    return String(decoding: bytes.prefix(count), as: UTF8.self)
}

/// Limits the number of cores by the affinity of the process, and by the quotas of its control group and that group's
/// parents.
///
/// - Parameter read: returns the text of a file, or an empty text if the file is missing.
func usableCores(online: Int, read: (String) -> String) -> Int {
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

// MARK: Crashes

/// Installs signal handlers that name the worker when the process crashes.
func reportCrashes() { holdfast_attribute_crashes(nil) }

/// Gives the current thread a separate stack for the crash handlers while `body` runs, so that they also work after a
/// stack overflow.
func withSignalStack(_ body: () -> Void) {
    holdfast_add_signal_stack()
    defer { holdfast_remove_signal_stack() }
    body()
}

/// Calls `body`. If this thread crashes in the meantime, the report names `worker`. Calls must not be nested.
package func attributingCrashes<Result>(to worker: String, _ body: () -> Result) -> Result {
    var worker = worker
    return worker.withUTF8 { name in
        holdfast_set_worker(name.baseAddress, name.count)
        defer { holdfast_set_worker(nil, 0) }
        return body()
    }
}

// MARK: Ending the process

let hasProcessIDOne = getpid() == 1

/// Ends the process after it has called the functions that were registered with `atexit`.
func exitProcess(_ status: Int32) -> Never { exit(status) }

func exitProcessImmediately(_ status: Int32) -> Never { _exit(status) }
