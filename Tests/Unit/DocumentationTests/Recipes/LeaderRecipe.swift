import DependencyEngine
import DependencyEngineTesting
import Testing

/// The result of a leader election in another system. The test sets it.
struct Election: Sendable {
    let state = Deferred<Bool>.standalone(false)

    func wait(until leads: Bool) async throws {
        for await value in self.state.handle.changes() where value == leads { return }
        throw CancellationError()
    }
}

extension Input where Self == Resource<Void> {
    static var leadership: Self { .init("leadership") }
}

/// Is ready while this process is the leader.
struct LeaderFlag: Worker {
    let election: Election

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            context.waits(for: "the next election", onPurpose: true)
            try await self.election.wait(until: true)
            context.ready()
            try await self.election.wait(until: false)
            throw Verdict.bounce("leadership lost")
        }
    }
}

extension Manifold {
    static func leadership(_ election: Election) -> Manifold {
        Manifold(.leadership) {
            LeaderFlag(election: election)
        } provides: { _ in
        }
        .readiness(.signalled)
    }

    static var cleaner: Manifold {
        Manifold("cleaner", needs: .leadership, .database) { _, database in Cleaner(database: database) }
    }
}

@Suite(.timeLimit(.minutes(1))) struct LeaderRecipe {
    @Test("a worker that needs leadership runs only while this process is the leader")
    func leads() async throws {
        let election = Election()
        try await withEngine([.leadership(election), .database, .cleaner]) { engine in
            #expect(try await engine.why("cleaner").rootCauses.first?.name == "leadership")
            election.state.set(true)
            try await until(engine) { $0["cleaner"]?.state == .ready }
            election.state.set(false)
            try await until(engine) { $0["cleaner"]?.state == .waiting }
            election.state.set(true)
            try await until(engine) { $0["cleaner"]?.state == .ready }
        }
    }
}
