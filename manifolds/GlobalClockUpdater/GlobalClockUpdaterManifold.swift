package import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastUtilities

extension Manifold {
    /// Makes the global time advance while no operations arrive. The worker requires `leaderFlag`, so it runs only on
    /// the leader.
    package static func globalClockUpdater() -> Manifold {
        Manifold("global-clock-updater", needs: .leaderFlag, .raft) { _, raft in
            GlobalClockUpdaterWorker(raft: raft, clock: .engine)
        }
    }
}

/// Asks Raft for a new log entry every second, and whenever a lease is due to expire. Global time advances only through
/// log entries.
///
/// The Raft worker ignores a request while another log entry is in flight, because that entry also advances the global
/// time.
struct GlobalClockUpdaterWorker: Worker {
    /// The longest time between two requests. Without other log entries, global time stands still between two requests.
    /// So the remaining time that a controller shows for a lease can be too long by up to this interval.
    static let interval = Duration.seconds(1)
    /// The shortest time between two requests. Until Raft has applied the requested log entry, `nextExpiry` still
    /// returns the expiry that caused the request. Without this limit, the worker would request log entries without a
    /// pause during this time.
    static let shortestInterval = Duration.milliseconds(50)

    let raft: any RaftService
    let clock: any UptimeClock

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            while true {
                self.raft.tickClock()
                let requested = self.clock.now
                try await self.clock.sleep(until: requested + Self.shortestInterval)
                let next = min(requested + Self.interval, self.nextExpiry())
                if next > self.clock.now { try await self.clock.sleep(until: next) }
            }
        }
    }

    /// Returns the time at which the next lease expires, on this machine's clock. The result is never later than one
    /// `interval` from now.
    private func nextExpiry() -> Uptime {
        let remaining = self.raft.read { state -> UInt64? in
            // Add one millisecond, because global time is rounded down to whole milliseconds. The requested log entry
            // could otherwise get a time just before the expiry, and the lease would not expire yet.
            state.nextExpiry.map { state.globalTime.milliseconds(until: $0) + 1 }
        }
        return self.clock.now + min(Self.interval, .milliseconds(remaining.map { Int64(clamping: $0) } ?? .max))
    }
}
