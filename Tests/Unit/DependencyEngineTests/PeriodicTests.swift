import DependencyEngineTesting
import Foundation
import HoldfastUtilities
import Testing

@testable import DependencyEngine

extension ManualClock {
    /// Lets time pass in a test whose workers all come to rest, however busy the machine is.
    func pass(seconds: Double) async throws { try await self.pass(.seconds(seconds), patience: .seconds(300)) }
}

@Suite(.timeLimit(.minutes(5))) struct PeriodicTests {
    private let clock = ManualClock()
    private let rounds = Locked<[Double]>([])
    private let database = Resource<Int>("database")

    private var begins: [Double] { self.rounds.withLock { $0 } }

    /// A worker that records when its rounds begin. `work` receives the number of the round, counted from 1.
    private func worker(
        every interval: Int = 60,
        jitter: Int = 0,
        lastRun: Date? = nil,
        work: @escaping @Sendable (Int) async throws -> Void = { _ in }
    ) -> Graph {
        Graph {
            Manifold.constant(self.database, 1)
            Manifold.periodic("task", every: .seconds(interval), jitter: .seconds(jitter), needs: self.database) { _ in
                self.rounds.withLock { $0.append(self.clock.now.offset.inSeconds) }
                try await work(self.begins.count)
            } lastRun: { _ in
                lastRun
            }
            .restart(RestartPolicy(jitter: 0, budget: 4))
        }
    }

    @Test("rounds keep their rate, never overlap, and missed ones are skipped")
    func rate() async throws {
        let graph = self.worker { try await self.clock.sleep(for: .seconds($0 == 3 ? 130 : 20)) }
        try await withEngine(graph, clock: self.clock) { _ in try await self.clock.pass(seconds: 390) }
        #expect(self.begins == [0, 60, 120, 300, 360])
    }

    @Test("jitter delays each round, without a drift")
    func jitter() async throws {
        try await withEngine(self.worker(jitter: 30), clock: self.clock) { _ in
            try await self.clock.pass(seconds: 3_599)
        }
        let delays = self.begins.enumerated().map { $1 - Double($0 * 60) }
        #expect(delays.count == 60 && delays.allSatisfy((0...30).contains) && Set(delays).count > 50)
    }

    @Test("a restart of an input keeps the due time, a bounce runs now, and a long pause is followed by one round")
    func restarts() async throws {
        try await withEngine(self.worker(), clock: self.clock) { engine in
            for name in ["database", "database", "database", "task"] {
                try await self.clock.pass(seconds: 25)
                try await engine.bounce(name)
            }
            try await self.clock.pass(seconds: 10)
            try await engine.park("database")
            try await self.clock.pass(seconds: 220)
            try await engine.resume("database")
            try await self.clock.pass(seconds: 60)
        }
        #expect(self.begins == [0, 60, 100, 330, 390])
    }

    @Test(
        "the stored last run sets the first round",
        arguments: [(-20.0, 40.0), (-500, 0), (59, 60), (61, 0), (1e30, 0), (-1e30, 0)]
    )
    func storedRun(offset: Double, first: Double) async throws {
        let stored = Date(timeIntervalSince1970: self.clock.unixTime + offset)
        try await withEngine(self.worker(every: 60, lastRun: stored), clock: self.clock) { engine in
            try await self.clock.pass(seconds: 61)
            #expect(try abs(#require(self.begins.first) - first) < 0.01)
        }
    }

    @Test("a failed round degrades the worker, and is repeated with backoff until the budget is spent")
    func failures() async throws {
        let graph = self.worker { if $0 != 3 { throw Broken() } }
        try await withEngine(graph, clock: self.clock, failing: ["task"]) { engine in
            try await self.clock.pass(seconds: 2)
            let report = await engine.detailedReport(within: .seconds(1))["task"]
            #expect(report?.degraded == "its last round has failed: broken" && report?.failureCount == 2)
            #expect(report?.details == ["last-run": "unknown", "next-run": "in 1s"])
            try await self.clock.pass(seconds: 11)
            let recovered = await engine.detailedReport(within: .seconds(1))["task"]
            #expect(recovered?.degraded == nil && recovered?.lastError == nil && recovered?.generation == 1)
            #expect(recovered?.details == ["last-run": "10s ago", "next-run": "in 47s"])
            try await self.clock.pass(seconds: 600)
            #expect(await engine.report()["task"]?.state == .parked)
        }
        #expect(self.begins == [0, 1, 3, 60, 61, 63, 67])
    }

    @Test("a restart does not delay a failed round by its jitter")
    func failedRoundWithJitter() {
        var schedule = Schedule(interval: .seconds(600), jitter: .seconds(600), due: .zero, share: 0.5)
        schedule.failuresInARow = 1
        schedule.resume(with: Cadence(interval: .seconds(600), jitter: .seconds(600)), now: .seconds(330))
        #expect(schedule.nextRound <= .seconds(330))
    }

    @Test("a cancelled round that returns has succeeded, unless the storage knows better", arguments: [false, true])
    func cancelledRound(readsLastRun: Bool) async throws {
        let work: @Sendable (Int) async -> Void = { if $0 == 1 { try? await self.clock.sleep(for: .seconds(999)) } }
        let plain = Manifold.periodic("task", every: .seconds(3_600), needs: self.database) { _ in
            self.rounds.withLock { $0.append(self.clock.now.offset.inSeconds) }
            await work(self.begins.count)
        }
        let graph = self.worker(every: 3_600, work: work)
        try await withEngine(readsLastRun ? graph : graph.replacing(plain), clock: self.clock) { engine in
            try await self.clock.pass(seconds: 1)
            try await engine.bounce("database")
            try await self.clock.pass(seconds: 120)
        }
        #expect(self.begins == (readsLastRun ? [0, 11] : [0]))
    }

    @Test("a round that the loss of its lease cancels stays due, even if it returns")
    func lostRound() async throws {
        let lease = TestLease(Journal())
        let task = Manifold.periodic("task", every: .seconds(3_600), needs: .leader) { _ in
            self.rounds.withLock { $0.append(self.clock.now.offset.inSeconds) }
            if self.begins.count == 1 { try? await self.clock.sleep(for: .seconds(999)) }
        }
        try await withEngine([lease.manifold(), task], clock: self.clock) { engine in
            try await self.clock.pass(seconds: 1)
            lease.lose()
            try await until(engine) { $0["task"]?.generation == 2 && $0["task"]?.state == .ready }
            try await self.clock.pass(seconds: 1)
        }
        #expect(self.begins.count == 2)
    }

    @Test("a round that outlasts its interval and a minute degrades the worker", arguments: [(10, 60), (100, 100)])
    func hangingRound(interval: Int, limit: Int) async throws {
        let graph = self.worker(every: interval) { if $0 == 1 { try await self.clock.sleep(for: .seconds(150)) } }
        try await withEngine(graph, clock: self.clock) { engine in
            try await self.clock.pass(seconds: Double(limit - 1))
            #expect(await engine.report()["task"]?.degraded == nil)
            try await self.clock.pass(seconds: 2)
            #expect(await engine.report()["task"]?.degraded?.hasPrefix("its round has not finished within 1m") == true)
            try await self.clock.pass(seconds: 90)
            #expect(await engine.report()["task"]?.degraded == nil)
        }
    }

    @Test("a shutdown that cancels a round is clean")
    func shutdownInRound() async throws {
        let graph = self.worker { _ in try await self.clock.sleep(for: .seconds(999)) }
        let engine = Engine(clock: self.clock)
        try await engine.install(graph)
        async let end: Void = engine.run()
        try await self.clock.sleepers(atLeast: 1)
        engine.shutdown()
        try await until(engine) { $0["task"]?.state == .stopping }
        try await self.clock.pass(seconds: 11)
        try await end
        #expect(self.begins == [0])
    }

    @Test("engines on one test clock agree on the date of the last round")
    func sharedClock() async throws {
        let origin = Date(timeIntervalSince1970: self.clock.unixTime)
        let task = Manifold.periodic("task", every: .seconds(100)) {
            self.rounds.withLock { $0.append(self.clock.now.offset.inSeconds.rounded()) }
        } lastRun: {
            self.begins.last.map { origin + $0 }
        }
        for _ in 0..<5 {
            try await withEngine([task], clock: self.clock) { _ in try await self.clock.pass(seconds: 70) }
        }
        #expect(self.begins == [0, 100, 200, 300])
    }

    @Test("the default delay is at most the interval, or a second", arguments: [(0.1, 1.0), (5, 5), (900, 60)])
    func defaultDelay(interval: Double, longest: Double) {
        let task = Manifold.periodic("task", every: .seconds(interval)) {}
        #expect(task.policy.maximumDelay == .seconds(longest))
        #expect(task.restart(.standard).policy == .standard)
    }

    @Test(
        "a parked worker begins with a round after a bounce, and otherwise keeps its due time",
        arguments: [false, true]
    )
    func parked(isBounced: Bool) async throws {
        try await withEngine(self.worker(), clock: self.clock) { engine in
            try await self.clock.pass(seconds: 10)
            try await engine.park("task")
            try await self.clock.pass(seconds: 10)
            if isBounced { try await engine.bounce("task") }
            try await engine.resume("task")
            try await self.clock.pass(seconds: 41)
        }
        #expect(self.begins == [0, isBounced ? 20 : 60])
    }

    @Test("a delay that a verdict asks for outlasts a restart of an input")
    func verdict() async throws {
        let graph = self.worker { if $0 == 1 { throw Verdict.retry(after: .seconds(100), because: Broken()) } }
        try await withEngine(graph, clock: self.clock, failing: ["task"]) { engine in
            try await self.clock.pass(seconds: 10)
            try await engine.bounce("database")
            try await self.clock.pass(seconds: 91)
        }
        #expect(self.begins == [0, 100])
    }

    @Test("a stop lets the round finish, the loss of a lease cancels it, and the next tenure keeps the due time")
    func stops() async throws {
        let journal = Journal()
        let lease = TestLease(journal, timeToStop: .seconds(9))
        let tenant = Manifold.periodic("task", every: .seconds(60)) {
            journal.append("begins at \(self.clock.now.offset.components.seconds)")
            try await self.clock.sleep(for: .seconds(5))
            journal.append("done")
        }
        let installer = Manifold.job("tenants", needs: .leader, .engine) { _, engine in
            try await engine.update(prefix: "north") { tenant }
        }
        try await withEngine([lease.manifold(), installer], clock: self.clock) { engine in
            await journal.wait(for: "begins at 0")
            lease.request()
            try await until(engine) { $0["north/task"]?.state == .stopping }
            try await self.clock.pass(seconds: 5)
            try await until(engine) { $0["leader"]?.generation == 2 && $0["north/task"]?.state == .ready }
            try await self.clock.pass(seconds: 56)
            lease.lose()
            await journal.wait(for: "begins at 61")
            try await self.clock.pass(seconds: 6)
        }
        #expect(
            journal.lines == [
                "begins at 0", "done", "released 1", "begins at 60", "released 2", "begins at 61", "done", "released 3",
            ]
        )
    }

    @Test("a heartbeat limit applies only to rounds")
    func stuck() async throws {
        let task = Manifold.periodic("task", every: .seconds(600)) {
            self.rounds.withLock { $0.append(self.clock.now.offset.inSeconds) }
            if self.begins.count == 2 { try await self.clock.sleep(for: .seconds(9_999)) }
        }
        let graph: Graph = [task.liveness(.heartbeat(within: .seconds(30)))]
        try await withEngine(graph, clock: self.clock, failing: ["task"]) { _ in try await self.clock.pass(seconds: 700)
        }
        #expect(self.begins == [0, 600, 640])
    }

    @Test("a reload changes the interval, counted from the last round")
    func reload() async throws {
        try await withEngine(clock: self.clock) { engine in
            let graph = try await ReloadableGraph(Duration.seconds(60), in: engine) { interval in
                [
                    .periodic("task", every: interval) {
                        self.rounds.withLock { $0.append(self.clock.now.offset.inSeconds) }
                    }
                ]
            }
            try await self.clock.pass(seconds: 10)
            #expect(try await graph.reload(.seconds(30)).restarted == ["task"])
            try await self.clock.pass(seconds: 50)
        }
        #expect(self.begins == [0, 30, 60])
    }

    @Test("an interval or a jitter outside its limits is refused")
    func limits() async throws {
        func install(_ interval: Duration, _ jitter: Duration) async throws {
            try await Engine().install([.periodic("task", every: interval, jitter: jitter) {}])
        }
        try await install(.milliseconds(1), .milliseconds(1))
        try await install(.longestDelay, .zero)
        let wrong: [(Duration, Duration)] = [
            (.microseconds(999), .zero), (.longestDelay + .seconds(1), .zero), (.seconds(1), .seconds(2)),
            (.seconds(1), .seconds(-1)),
        ]
        for (interval, jitter) in wrong {
            await #expect(throws: EngineError.self) { try await install(interval, jitter) }
        }
    }
}

@Suite(.timeLimit(.minutes(5))) struct PassingTimeTests {
    private let clock = ManualClock()

    @Test("an hour has 60 rounds, whose work leaves the engine's threads, and the worker never counts as stuck")
    func healthy() async throws {
        let rounds = Box()
        let worker = Manifold("worker") {
            ClosureWorker { context in
                try await context.untilStopped {
                    while true {
                        await Task.detached { for _ in 1...50 { await Task.yield() } }.value
                        rounds.value += 1
                        context.heartbeat()
                        try await context.clock.sleep(for: .seconds(60))
                    }
                }
            }
        }
        try await withEngine([worker.liveness(.heartbeat(within: .seconds(61)))], clock: self.clock) { _ in
            try await self.clock.pass(seconds: 3_599)
            #expect(rounds.value == 60 && self.clock.sleepers == 1)
        }
    }

    @Test("time passes without a worker that is stuck")
    func stuck() async throws {
        let gate = Gate()
        let worker = Manifold("worker") { ClosureWorker { _ in await gate.pass() } }.restart(.never)
        try await withEngine([worker.liveness(.heartbeat(within: .seconds(5)))], clock: self.clock, failing: ["worker"])
        { engine in
            try await engine.ready("worker")
            while await engine.report()["worker"]?.failureCount == 0 {
                try await self.clock.pass(.seconds(1), patience: .milliseconds(10))
            }
            #expect(self.clock.sleepers == 0)
            gate.open()
        }
    }
}
