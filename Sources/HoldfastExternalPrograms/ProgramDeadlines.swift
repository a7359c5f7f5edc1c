package import HoldfastUtilities

/// The times at which an external program that runs under a lease is sent its stop signal, and then SIGKILL. Each
/// extension of the lease replaces them with later times.
package struct ProgramDeadlines: BitwiseCopyable, Hashable, Sendable {
    /// What has happened to the lease of a program.
    package enum LeaseState: Sendable {
        case held
        /// The program must stop now, but no other holder can get the lease before its safe time.
        case ending
        /// Another holder may already have the lease.
        case lost
    }

    /// The time that finding and killing the processes may take.
    package static let killMargin = Duration.milliseconds(100)
    /// The longest time that a program gets to stop after its lease is lost.
    private static let longestStopAfterLoss = Duration.milliseconds(500)

    package var stop: Uptime
    package var kill: Uptime

    package init(stop: Uptime, kill: Uptime) {
        self.stop = stop
        self.kill = kill
    }

    /// Computes the deadlines for a lease on which its holder can rely until `safeUntil`.
    package init(safeUntil: Uptime, grace: Duration, _ state: LeaseState, now: Uptime) {
        let kill = safeUntil - Self.killMargin
        switch state {
        case .held: self.init(stop: min(kill, safeUntil - grace), kill: kill)
        case .ending: self.init(stop: .zero, kill: kill)
        case .lost: self.init(stop: .zero, kill: min(kill, now + min(grace, Self.longestStopAfterLoss)))
        }
    }

    /// Combines the deadlines of several leases by taking the earliest of each kind. Returns nil if `all` is empty.
    package init?(earliestOf all: [ProgramDeadlines]) {
        guard let stop = all.map(\.stop).min(), let kill = all.map(\.kill).min() else { return nil }
        self.init(stop: stop, kill: kill)
    }

    /// Calls `send` whenever one of the streams reports that its lease has changed, until the task is cancelled. `send`
    /// must read the program's current deadlines and pass them on.
    package static func follow(_ changes: [AsyncStream<Void>], send: @escaping @Sendable () -> Void) async {
        // This lock lets only one call of `send` run at a time. Without it, two concurrent calls could send older
        // deadlines after newer ones.
        let lock = Locked(())
        await withDiscardingTaskGroup { group in
            for stream in changes { group.addTask { for await _ in stream { lock.withLock { _ in send() } } } }
        }
    }
}
