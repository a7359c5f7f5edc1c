import DependencyEngineTesting
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Tests of covered Swift code that does not end when it should.
@Suite(.timeLimit(.minutes(5))) struct CoveredWorkTests {
    enum Place: CaseIterable, Sendable {
        case start, run, readinessProbe, livenessProbe, report, loan
    }

    private struct Store: ReportingWorker {
        let reach: @Sendable (Place) async -> Void

        func run(_ context: WorkerContext) async {
            await self.reach(.run)
            await context.stop.wait()
        }

        func report() async -> [String: String] {
            await self.reach(.report)
            return [:]
        }
    }

    private let journal = Journal()
    private let gate = Gate()
    private let resource = Resource<Int>("store")

    /// Runs `body` while the first worker of a covered store is stuck at `place`, until `gate` opens.
    private func withStuckStore(
        at place: Place,
        lease: TestLease,
        _ body: (Engine, ManualClock) async throws -> Void
    ) async throws {
        let reach = { @Sendable (reached: Place) async in
            guard reached == place, !self.journal.lines.contains("stuck") else { return }
            self.journal.append("stuck")
            await self.gate.pass()
            self.journal.append("unstuck")
        }
        let store = Manifold(self.resource, needs: .leader) { _ in
            await reach(.start)
            return Store(reach: reach)
        } ready: { _ in
            await reach(self.journal.lines.contains("probed") ? .livenessProbe : .readinessProbe)
            self.journal.append("probed")
        } provides: { _ in
            1
        }
        let graph = Graph([
            lease.manifold(), store.liveness(.probed(failures: 1_000)).stopping(graceful: .zero, cancelled: .zero),
        ])
        let clock = ManualClock()
        defer { self.gate.open() }
        try await withEngine(graph, clock: clock, failing: ["*"]) { engine in
            if [.report, .loan].contains(place) { try await engine.ready("store") }
            Task {
                if place == .report { _ = await engine.detailedReport(within: .seconds(1)) }
                if place == .loan { try? await engine.withValue(of: self.resource) { _ in await reach(.loan) } }
            }
            await self.journal.wait(for: "stuck")
            try await body(engine, clock)
        }
    }

    private func untilAbandoned(_ engine: Engine, _ clock: ManualClock) async throws {
        try await eventually {
            clock.advance(by: .milliseconds(1))
            return await engine.runner.survivors.contains { $0.worker == "leader" }
        }
    }

    @Test("code that does not end keeps the lease, and its holder says why", arguments: Place.allCases)
    func keepsLease(place: Place) async throws {
        let lease = TestLease(self.journal)
        try await self.withStuckStore(at: place, lease: lease) { engine, clock in
            lease.request()
            try await self.untilAbandoned(engine, clock)
            clock.advance(by: .seconds(86_400))
            let holder = try #require(await engine.report()["leader"])
            #expect(holder.state == .stopping && holder.reason?.contains("store did not finish in time") == true)
            self.gate.open()
            await self.journal.wait(for: "released 1")
            #expect(self.journal.lines.filter { $0 != "probed" } == ["stuck", "unstuck", "released 1"])
            #expect(await engine.runner.survivors.isEmpty)
            try await engine.park("leader")
            try await until(engine) { $0["leader"]?.state == .parked && $0["store"]?.abandoned == 0 }
        }
    }

    @Test("code that does not end cannot hang a shutdown, and the lease expires", arguments: [Place.run, .loan])
    func shutdown(place: Place) async throws {
        let lease = TestLease(self.journal)
        let error = await #expect(throws: EngineError.self) {
            try await self.withStuckStore(at: place, lease: lease) { engine, clock in
                lease.request()
                try await self.untilAbandoned(engine, clock)
            }
        }
        #expect(error?.code == .failedStops && error?.manifolds == ["store"])
        #expect(self.journal.lines.contains("expires 1"))
    }

    @Test("a test fails if code outlasts a lost lease", arguments: Place.allCases)
    func outlastsLease(place: Place) async throws {
        let lease = TestLease(self.journal, timeAfterCancellation: .seconds(5))
        let error = await #expect(throws: EngineError.self) {
            try await self.withStuckStore(at: place, lease: lease) { engine, clock in
                lease.lose()
                try await eventually {
                    clock.advance(by: .seconds(1))
                    return await !engine.fatalErrors.isEmpty
                }
            }
        }
        #expect(error?.description.contains("store still runs 5.0 seconds after its cancellation") == true)
    }

    @Test("a worker that fails during a probe keeps its inputs until the probe ends")
    func failsDuringProbe() async throws {
        let input = Manifold.scoped(Resource<String>.a) { provide in
            await provide("a")
            self.journal.append("end a")
        }
        let worker = Manifold("b", needs: .a) { _ in
            ClosureWorker { _ in
                await self.journal.wait(for: "probing")
                throw Verdict.park("broken")
            }
        } ready: { _ in
            self.journal.append("probing")
            await self.gate.pass()
            self.journal.append("end probe")
        }
        try await withEngine([input, worker], failing: ["b"]) { engine in
            try await until(engine) { $0["b"]?.state == .stopping }
            try await engine.park("a")
            self.gate.open()
            await self.journal.wait(for: "end a")
            #expect(self.journal.ends == ["end probe", "end a"])
        }
    }

    @Test("a holder gives up its lease only after its own probe has ended")
    func holderProbe() async throws {
        let lease = TestLease(self.journal)
        let holder = lease.manifold {
            self.journal.append("probing")
            await self.gate.pass()
            self.journal.append("probed")
        }
        try await withEngine([holder]) { engine in
            await self.journal.wait(for: "probing")
            // The order below can also be right by chance, so check that the lease knows the probe.
            let coverage = await engine.runner.slots.first?.handle?.tasks.state.withLock { $0.ownCoverage }
            #expect(coverage?.users.map(\.title) == ["the probe of leader"])
            try await engine.park("leader")
            try await until(engine) { $0["leader"]?.state == .stopping }
            self.gate.open()
            await self.journal.wait(for: "released 1")
            #expect(self.journal.lines == ["probing", "probed", "released 1"])
        }
    }
}
