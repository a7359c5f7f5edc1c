import DependencyEngine
import DependencyEngineTesting
import Testing

/// The result of a leader election, which the test sets.
private actor Elections {
    private(set) var term = 0
    private var leading = false
    private var waiters: [(leading: Bool, continuation: CheckedContinuation<Void, Never>)] = []

    func set(leading: Bool) {
        self.leading = leading
        if leading { self.term += 1 }
        let due = self.waiters.filter { $0.leading == leading }
        self.waiters.removeAll { $0.leading == leading }
        for waiter in due { waiter.continuation.resume() }
    }

    /// Ends all calls of `wait`, so that a stopping worker can end.
    func release() {
        self.set(leading: true)
        self.set(leading: false)
    }

    func wait(leading: Bool) async {
        guard self.leading != leading else { return }
        await withCheckedContinuation { self.waiters.append((leading, $0)) }
    }
}

/// A worker that becomes ready when this process is elected as the leader. When the process is no longer the leader,
/// the worker asks the engine for a restart.
private final class FlagWorker: Worker {
    let elections: Elections
    private let term = Box()

    init(elections: Elections) { self.elections = elections }

    var output: String { "term \(self.term.value)" }

    func run(_ context: WorkerContext) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await context.stop.wait() }
            group.addTask {
                await self.elections.wait(leading: true)
                if context.stop.isRequested { return }
                self.term.value = await self.elections.term
                context.ready()
                await self.elections.wait(leading: false)
                throw Verdict.bounce("no longer leading")
            }
            defer { group.cancelAll() }
            try await group.next()
            await self.elections.release()
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct LeaderFlagTests {
    @Test("a manifold that needs a leader runs only while there is one, with the output of the current term")
    func follows() async throws {
        let journal = Journal()
        let elections = Elections()
        let flag = Manifold(.a) {
            FlagWorker(elections: elections)
        } provides: {
            $0.output
        }.readiness(.signalled)
        let user = Manifold("user", needs: .a) { term in Recording(name: "user in \(term)", journal: journal) }
        try await withManualEngine([flag, user]) { engine, clock in
            await elections.set(leading: true)
            await journal.wait(for: "run user in term 1")
            clock.advance(by: .seconds(1))
            await elections.set(leading: false)
            await journal.wait(for: "end user in term 1")
            try await engine.runner.settled()
            #expect(await engine.report()["user"]?.state == .waiting)
            await elections.set(leading: true)
            await journal.wait(for: "run user in term 2")
            let report = await engine.report()
            #expect(report["a"]?.failureCount == 0)
            #expect(report["user"]?.failureCount == 0)
        }
    }

    @Test("a second signal of readiness has no effect")
    func twice() async throws {
        let journal = Journal()
        let flag = Manifold(.a) {
            ClosureWorker { context in
                context.ready()
                context.ready()
                await context.stop.wait()
            }
        } provides: { _ in
            "flag"
        }
        .readiness(.signalled)
        try await withManualEngine([flag, Manifold("user", needs: .a) { Recording(name: $0, journal: journal) }]) {
            _,
            _ in
            await journal.wait(for: "run flag")
        }
        #expect(journal.lines == ["run flag", "end flag"])
    }
}
