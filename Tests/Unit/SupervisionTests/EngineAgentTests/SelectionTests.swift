import DependencyEngine
import Logging
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(1))) struct SelectionTests {
    private let database = Resource<Void>("database")

    @Test("a job and its inputs keep their delays and budgets", arguments: [nil, 20] as [Int?])
    func policies(budget: Int?) throws {
        let policy = RestartPolicy(firstDelay: .seconds(7), budget: budget)
        let graph: Graph = [
            .constant(self.database, ()).restart(policy),
            .job("migrate", needs: self.database) { _ in }.restart(policy),
        ]
        let policies = try Selection(["migrate"]).apply(to: graph).manifolds.map(\.policy)
        #expect(policies.map(\.budget) == [budget ?? 3, budget ?? 1])
        #expect(policies.allSatisfy { $0.firstDelay == .seconds(7) && $0.exhausted == .endEngine(code: 1) })
    }

    @Test("only the job decides the exit status", arguments: [("exporter", 0), ("database", 1), ("migrate", 78)])
    func exitStatus(failing: String, status: Int32) async throws {
        let error = ConfigurationError("broken")
        let graph = Graph {
            Manifold.job(self.database) { if failing == "database" { throw Verdict.fatal(error) } }
            Manifold.job("migrate", needs: self.database) { _ in if failing == "migrate" { throw error } }
            Manifold("exporter") {
                ClosureWorker { context in
                    await context.stop.wait()
                    throw error
                }
            }
            .outermost()
        }
        let (selection, engine) = (Selection(["migrate"]), Engine())
        try await engine.install(selection.apply(to: graph))
        selection.awaitJob(in: engine, logger: Logger(label: "test", factory: SwiftLogNoOpLogHandler.init))
        let end = await #expect(throws: EngineError.self) { try await engine.run() }
        #expect(selection.exitStatus(after: end) == status)
    }
}
