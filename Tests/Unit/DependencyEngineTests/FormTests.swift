import DependencyEngine
import DependencyEngineTesting
import ServiceLifecycle
import Testing

/// Runs the same test code in each kind of closure that a manifold can be declared with, for example as a worker, as a
/// job or as a start function.
@Suite(.timeLimit(.minutes(5))) struct FormTests {
    enum Place: CaseIterable {
        case worker, service, scope, job, startOfWorker, startOfService, startOfScope, computed

        func manifold(_ body: @escaping @Sendable () async throws -> Void) -> Manifold {
            switch self {
            case .worker: Manifold("a") { ClosureWorker { _ in try await body() } }
            case .service: .service("a") { ClosureService { try await body() } }
            case .job: .job("a") { try await body() }
            case .computed: .computed(Resource<Void>("a")) { try await body() }
            case .scope:
                .scoped(Resource<Void>("a")) { provide in
                    async let _: Void = provide(())
                    try await body()
                }
            case .startOfWorker:
                Manifold("a") {
                    try await body()
                    return IdleWorker()
                }
            case .startOfService:
                .service("a") {
                    try await body()
                    return ClosureService { try await gracefulShutdown() }
                }
            case .startOfScope: .scoped(Resource<Void>("a")) { provide in await provide(try await body()) }
            }
        }
    }

    @Test("every form has its context and a graceful shutdown", arguments: Place.allCases)
    func context(place: Place) async throws {
        let (journal, gate) = (Journal(), Gate())
        let manifold = place.manifold {
            await withGracefulShutdownHandler {
                journal.append(WorkerContext.current?.manifold ?? "no context")
                await gate.pass()
            } onGracefulShutdown: {
                gate.open()
            }
        }
        try await withEngine([manifold]) { _ in await journal.wait(for: "a") }
    }

    @Test("a worker that returns unasked has failed, and restarts", arguments: [Place.worker, .service, .scope])
    func returning(place: Place) async throws {
        try await withManualEngine([place.manifold {}]) { engine, clock in
            try await until(engine) { $0["a"]?.state == .backingOff }
            #expect(await engine.report()["a"]?.lastError?.hasPrefix("it returned although") == true)
            clock.advance(by: .seconds(2))
            try await until(engine) { $0["a"]?.generation == 2 }
        }
    }

    @Test("every form can be off on purpose, without a time limit", arguments: Place.allCases)
    func off(place: Place) async throws {
        let manifold = place.manifold {
            WorkerContext.current?.waits(for: "a flag", onPurpose: true)
            try await gracefulShutdown()
        }
        // The manifold `late` never becomes ready, and has a longer time limit than the manifold under test. So once
        // `late` has failed, the test can be sure that the engine has handled all earlier timers.
        let late = Manifold("late") { IdleWorker() }.readiness(.signalled(within: .seconds(60)))
        let limited = place == .computed ? manifold : manifold.readiness(.signalled(within: .seconds(1)))
        try await withManualEngine([limited, late]) { engine, clock in
            try await until(engine) { $0["a"]?.standby == true && $0["late"]?.state == .started }
            clock.advance(by: .seconds(60))
            try await until(engine) { $0["late"]?.failureCount == 1 }
            #expect(try await engine.why("a").reason == "is a standby and waits for a flag")
        }
    }
}
