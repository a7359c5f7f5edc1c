/// When an external program gets its stop signal and SIGKILL, unless newer deadlines postpone this.
package struct ProgramDeadlines: Codable, Hashable, Sendable {
    package var stop: Uptime
    package var kill: Uptime

    package init(stop: Uptime, kill: Uptime) {
        self.stop = stop
        self.kill = kill
    }

    /// The deadlines of a program that runs under several leases. Nil if there are none.
    package init?(earliestOf all: [ProgramDeadlines]) {
        guard let stop = all.map(\.stop).min(), let kill = all.map(\.kill).min() else { return nil }
        self.init(stop: stop, kill: kill)
    }

    /// Calls `send` after each change of one of the leases, until the task is cancelled. `send` must read and send the
    /// current deadlines.
    package static func follow(_ changes: [AsyncStream<Void>], send: @escaping @Sendable () -> Void) async {
        // Without this lock, older deadlines could be sent after newer ones.
        let lock = Locked(())
        await withDiscardingTaskGroup { group in
            for stream in changes { group.addTask { for await _ in stream { lock.withLock { _ in send() } } } }
        }
    }
}

/// The environment variable with the tokens under which a program runs. A nested `lease run` must not wait for their
/// leases.
package let outerTokensVariable = "HOLDFAST_OUTER_TOKENS"
