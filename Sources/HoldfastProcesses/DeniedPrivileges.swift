import Glibc
import HoldfastUtilities

/// Finds the processes that keep running without the privileges of their set-ID bit. Some try again for ever, as
/// Postfix's `postdrop` does, and would keep the lease from all other hosts.
struct DeniedPrivileges {
    private static let longestRun: Duration = .seconds(10)

    private var firstSeen: [pid_t: Uptime] = [:]

    /// Returns those that have run for too long.
    ///
    /// - Parameter processes: the result of a complete search.
    mutating func overdue(among processes: [Descendant], now: Uptime) -> [Descendant] {
        let denied: [Descendant] = processes.filter(Self.isDenied)
        self.firstSeen = Dictionary(denied.map { ($0.id, self.firstSeen[$0.id] ?? now) }) { first, _ in first }
        return denied.filter { now - (self.firstSeen[$0.id] ?? now) >= Self.longestRun }
    }

    private static func isDenied(_ process: Descendant) -> Bool {
        var (file, mount): (stat, statvfs) = (stat(), statvfs())
        guard let path = process.folder.map({ "/proc/\($0)/exe" }), stat(path, &file) == 0 else { return false }
        let setsUser: Bool = file.st_mode & S_ISUID != 0 && file.st_uid != geteuid()
        let setsGroup: Bool = file.st_mode & (S_ISGID | S_IXGRP) == S_ISGID | S_IXGRP && file.st_gid != getegid()
        return (setsUser || setsGroup) && statvfs(path, &mount) == 0 && mount.f_flag & UInt(ST_NOSUID) == 0
    }
}
