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

/// Asks Raft for a log entry at `LeaseState.nextEntry`, for example when a lease is due to expire. Only log entries end
/// leases.
struct GlobalClockUpdaterWorker: Worker {
    /// The longest time between two requests. An operation can make the next entry due earlier than it was.
    static let interval = Duration.seconds(1)
    /// The pause after a request for an entry that is due. Raft needs some time to apply it.
    static let shortestInterval = Duration.milliseconds(50)

    let raft: any RaftService
    let clock: any UptimeClock

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            while true {
                let remaining: UInt64 = self.raft.read { $0.currentTime.milliseconds(until: $0.nextEntry) }
                self.raft.tickClock()
                let pause: Duration = remaining == 0 ? Self.shortestInterval : .milliseconds(remaining)
                try await self.clock.sleep(until: self.clock.now + min(pause, Self.interval))
            }
        }
    }
}
