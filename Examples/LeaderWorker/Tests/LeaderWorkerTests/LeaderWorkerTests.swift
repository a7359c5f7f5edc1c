import DependencyEngine
import DependencyEngineTesting
import HoldfastClient
import HoldfastLeadership
import Testing

@testable import LeaderWorker

@Suite(.timeLimit(.minutes(3))) struct LeaderWorkerTests {
    @Test("the tenants are served only during a tenure, and always with its token")
    func tenures() async throws {
        let (leadership, grant) = Manifold.standaloneLeadership(.leadership)
        try await withEngine(Graph.service.replacing(leadership)) { engine in
            let server = try await engine.value(of: .server)
            for token: UInt64 in [1, 2] {
                #expect(try await server.answer(tenant: "north") == "not serving north")

                let (held, lose) = HeldLease.standalone(token: token)
                grant(held)
                try await engine.ready("tenants")
                #expect(try await server.answer(tenant: "north") == "serving north with token \(token)")

                lose()
                try await until(engine) { $0["leadership"]?.standby == true }
                #expect(await engine.report()["south/store"] == nil)
            }
        }
    }
}
