import DependencyEngine
import DependencyEngineTesting
import Testing

/// Deletes expired sessions once a minute.
struct Cleaner: Worker {
    let database: Database

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            while true {
                try await self.database.deleteExpiredSessions()
                try await context.clock.sleep(for: .seconds(60))
            }
        }
    }
}

extension Manifold {
    static var sessionCleaner: Manifold {
        .periodic("cleaner", every: .seconds(60), jitter: .seconds(5), needs: .database) { database in
            try await database.deleteExpiredSessions()
        }
        .liveness(.heartbeat(within: .seconds(180)))
    }
}

extension Manifold {
    static var supervisedCleaner: Manifold {
        Manifold("cleaner", needs: .database) { database in
            ClosureWorker { context in
                try await context.untilStopped {
                    while true {
                        try await database.deleteExpiredSessions()
                        context.heartbeat()
                        try await context.clock.sleep(for: .seconds(60))
                    }
                }
            }
        }
        .liveness(.heartbeat(within: .seconds(180)))
    }
}

@Suite(.timeLimit(.minutes(1))) struct PeriodicRecipe {
    @Test("an hour has 60 rounds", arguments: [Manifold.sessionCleaner, .supervisedCleaner])
    func oneHour(cleaner: Manifold) async throws {
        let (database, clock) = (Database(), ManualClock())
        try await withEngine([.constant(.database, database), cleaner], clock: clock) { _ in
            try await clock.pass(.seconds(3_599))
        }
        #expect(await database.deletionCount == 60)
    }

    @Test("expired sessions are deleted once a minute")
    func onceAMinute() async throws {
        let (database, clock) = (Database(), ManualClock())
        let (signal, stop) = StopSignal.standalone()
        let context = WorkerContext.standalone(stop: signal, clock: clock)
        let worker = Task { try await Cleaner(database: database).run(context) }
        for count in 1...3 {
            // Wait until the worker sleeps. Otherwise, the clock could move too early.
            try await clock.sleepers(atLeast: 1)
            #expect(await database.deletionCount == count)
            clock.advance(by: .seconds(60))
        }
        stop()
        try await worker.value
    }
}
