import FoundationEssentials
import Glibc
import HoldfastUtilities

/// Counts the open file descriptors of this process. Thread-safe.
///
/// From Linux 6.2 on, the size of `/proc/self/fd` is this number. Older kernels report the size 0, so the entries must
/// be counted. That takes long with thousands of connections, so each such count is used for ten seconds.
struct OpenDescriptors: Sendable {
    private let directory: String
    private let latest = Locked<(count: Int, time: Uptime)?>(nil)

    init(directory: String = "/proc/self/fd") { self.directory = directory }

    /// Returns nil if the number has never been known, for example because `/proc` is not mounted.
    func count(now: Uptime) -> Int? {
        var status = stat()
        if stat(self.directory, &status) == 0, status.st_size > 0 { return Int(status.st_size) }
        return self.latest.withLock { latest in
            // Reading the directory fails when no descriptor is left. The previous count is then the best answer.
            if latest.map({ now >= $0.time + .seconds(10) }) ?? true,
                let names = try? FileManager.default.contentsOfDirectory(atPath: self.directory)
            {
                latest = (names.count, now)
            }
            return latest?.count
        }
    }
}
