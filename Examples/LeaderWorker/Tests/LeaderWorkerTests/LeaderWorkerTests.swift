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
                try await engine.ready("installer")
                #expect(try await server.answer(tenant: "north") == "serving north with token \(token)")

                lose()
                try await until(engine) { $0["leadership"]?.standby == true }
                #expect(await engine.report()["tenants/south/store"] == nil)
            }
        }
    }

    @Test("the leader writes one report a day, even if it hands the lease over and gets it back")
    func dailyReport() async throws {
        let (leadership, grant) = Manifold.standaloneLeadership(.leadership)
        let (database, clock) = (Database(), ManualClock())
        let graph = try Graph.service.replacing(leadership).replacing(.database, with: database).only("report")
        try await withEngine(graph, clock: clock) { engine in
            for _ in 1...4 {
                let held = HeldLease.standalone().held
                grant(held)
                try await engine.ready("report")
                try await clock.pass(.seconds(10 * 3_600))
                held.simulateHandoverRequest()
                try await until(engine) { $0["leadership"]?.standby == true }
            }
        }
        #expect(await database.reports.count == 2)
    }

    @Test("three hosts each get about a third of the tenants")
    func spreading() {
        let hosts = ["host-1", "host-2", "host-3"]
        let leaders = (1...300).map { number in
            hosts.max { priority(of: $0, for: "tenant-\(number)") < priority(of: $1, for: "tenant-\(number)") }
        }
        for host in hosts { #expect((75...125).contains(leaders.count { $0 == host })) }
    }

    @Test("the workers of each tenant need that tenant's own leadership")
    func ownLeaderships() async throws {
        let client = Resource<LeaseClient>("client")
        let graph = Graph {
            Manifold.computed(client) { throw Verdict.park("this test has no cluster") }
            spread(["north", "south"], host: "a", client: client, workers: [.job("work", needs: .leadership) { _ in }])
        }
        try await withEngine(graph) { engine in
            let report = await engine.report()
            for tenant in ["north", "south"] {
                #expect(report["\(tenant)/work"]?.inputs.map(\.name) == ["\(tenant)/leadership"])
                #expect(report["\(tenant)/leadership"]?.inputs.map(\.name) == ["client"])
            }
        }
    }
}
