import Glibc
import HoldfastCProcess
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
        let denied: [Descendant] = processes.filter { process in
            process.folder.map { holdfast_would_change_ids("/proc/\($0)/exe") } ?? false
        }
        self.firstSeen = Dictionary(denied.map { ($0.id, self.firstSeen[$0.id] ?? now) }) { first, _ in first }
        return denied.filter { now - (self.firstSeen[$0.id] ?? now) >= Self.longestRun }
    }
}
