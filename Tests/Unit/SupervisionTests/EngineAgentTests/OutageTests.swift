import DependencyEngine
import DependencyEngineTesting
import Testing

@testable import EngineAgent

/// A leadership whose store does not answer.
private struct BlockedLeadership: StandbyWorker {
    let beginsAsStandby = true

    func run(_ context: WorkerContext) async {
        context.waits(for: "the lease")
        await context.stop.wait()
    }
}

@Test(
    "a leadership without its store is excused only beside other work",
    .timeLimit(.minutes(1)),
    arguments: [
        ("server", nil, true), ("server", ["server", "task"], false), ("input", nil, false), ("job", nil, false),
        ("exporter", nil, false),
    ] as [(String, [String]?, Bool)]
)
func outage(other: String, essential: [String]?, isHealthy: Bool) async throws {
    let (leader, resource) = (Resource<Void>("leader"), Resource<Void>(other))
    let graph = Graph {
        Manifold(leader) { BlockedLeadership() }.readiness(.signalled).with(\.form, .permit)
        Manifold.job("task", needs: leader, .all(of: other == "input" ? [resource] : [])) { _, _ in }
        switch other {
        case "job": Manifold.job(other) {}
        case "exporter": Manifold.constant(resource, ()).outermost()
        default: Manifold.constant(resource, ())
        }
    }
    try await withEngine(graph) { engine in
        try await until(engine) { $0[other]?.state == .ready && $0["leader"]?.reason?.hasSuffix("the lease") == true }
        let health = await engine.runner.health(engine.report(), HealthRules(essential: essential))
        #expect(health.isHealthy == isHealthy && health.isReady == isHealthy)
        #expect(health.summary.contains("1 degraded") == (other == "server"))
        #expect(health.cause?.worker == "leader")
    }
}

@Test(
    "a leadership without work is degraded, and is unhealthy only if its workers are parked and there is no other work",
    .timeLimit(.minutes(1)),
    arguments: [(false, false, true), (true, true, true), (true, false, false)]
)
func leadershipWithoutWork(isParked: Bool, hasServer: Bool, isHealthy: Bool) async throws {
    let (leader, input) = (Resource<Void>("leader"), Resource<Void>("input"))
    let verdict: Verdict = isParked ? .park("no") : .retry(after: .seconds(3_600), because: ConfigurationError("no"))
    let graph = Graph {
        Manifold(leader) { BlockedLeadership() }.readiness(.signalled).with(\.form, .permit)
        Manifold.job(input) { () -> Void in throw verdict }.quarantinable()
        Manifold.job("task", needs: leader, input) { _, _ in }.quarantinable()
        if hasServer { Manifold.constant(Resource<Void>("server"), ()) }
    }
    try await withEngine(graph, failing: ["input"]) { engine in
        try await until(engine) { report in
            report["leader"]?.degraded != nil && report["input"]?.hasInstance == false
                && (!hasServer || report["server"]?.state == .ready)
        }
        let health = await engine.runner.health(engine.report(), HealthRules(essential: nil))
        #expect(health.isHealthy == isHealthy && health.isReady && health.summary.contains("1 degraded"))
    }
}

@Test(
    "a worker that waits for a standby, and for a leadership that therefore has no work, is healthy",
    .timeLimit(.minutes(1))
)
func standbyInput() async throws {
    let (leader, flag) = (Resource<Void>("leader"), Resource<Void>("flag"))
    let graph = Graph {
        Manifold(leader) { BlockedLeadership() }.readiness(.signalled).with(\.form, .permit)
        Manifold(flag) {
            ClosureWorker { context in
                context.waits(for: "its turn", onPurpose: true)
                await context.stop.wait()
            }
        }
        .readiness(.signalled)
        Manifold.job("task", needs: leader, flag) { _, _ in }
    }
    try await withEngine(graph) { engine in
        try await until(engine) { $0["leader"]?.degraded != nil }
        let health = await engine.runner.health(engine.report(), HealthRules(essential: nil))
        #expect(health.isHealthy && health.isReady)
    }
}
