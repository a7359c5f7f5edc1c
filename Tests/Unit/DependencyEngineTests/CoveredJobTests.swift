import DependencyEngineTesting
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(5))) struct CoveredJobTests {
    /// Starts the chain `db`, `pool`, `migration` and `web`. `db` holds a lease, and `migration` is a job.
    private func chain(holderIsJob: Bool = false, isManual: Bool = false) throws -> MachineRig {
        var migration = declare("migration", needs: ["pool"], readiness: .signalled, isJob: true)
        migration.isRepeatable = !isManual
        var rig = try MachineRig([
            declare("db", readiness: .signalled, isJob: holderIsJob), declare("pool", needs: ["db"]), migration,
            declare("web", needs: ["migration"]),
        ])
        self.start(&rig)
        rig.started("migration")
        rig.signalReady("migration")
        rig.started("web")
        _ = rig.take()
        return rig
    }

    private func start(_ rig: inout MachineRig) {
        rig.started("db")
        rig.send(.holdsPermit, from: "db")
        rig.signalReady("db")
        rig.started("pool")
    }

    /// Ends each worker that was asked to stop, and returns their names in that order.
    private func finishStops(_ rig: inout MachineRig) -> [String] {
        var names: [String] = []
        while case let next = rig.take().filter({ $0.hasPrefix("stop ") }), !next.isEmpty {
            names.append(next.map { $0.dropFirst(5) }.joined(separator: " and "))
            for line in next { rig.ended(String(line.dropFirst(5))) }
        }
        return names
    }

    @Test(
        "the end of a tenure stops a job's dependents first, and the job runs again in the next one",
        arguments: ["hand-over", "bounce", "failure"]
    )
    func nextTenure(cause: String) throws {
        var rig = try self.chain()
        switch cause {
        case "hand-over": rig.send(.requestsBounce("requested"), from: "db")
        case "bounce": rig.send(.request(.bounce, rig.id("db")))
        default: rig.send(.hasFailed(MachineFailure(Broken())), from: "db")
        }
        #expect(self.finishStops(&rig) == ["web", "migration", "pool", "db"])
        rig.advance(.seconds(2))
        self.start(&rig)
        #expect(rig.state("migration") == .starting && rig.state("web") == .waiting)
    }

    @Test("within a tenure, a finished job stays done while its input restarts, and still ends with the tenure")
    func sameTenure() throws {
        var rig = try self.chain()
        rig.send(.request(.park, rig.id("pool")))
        #expect(self.finishStops(&rig) == ["pool"])
        rig.send(.requestsBounce("requested"), from: "db")
        #expect(self.finishStops(&rig) == ["web", "migration", "db"])
    }

    @Test("the lease of a job covers nothing")
    func leaseOfJob() throws {
        var rig = try self.chain(holderIsJob: true)
        rig.send(.request(.bounce, rig.id("db")))
        #expect(self.finishStops(&rig) == ["pool", "db"])
    }

    @Test("a manual job loses its result with the tenure, and then waits for a request")
    func manual() throws {
        var rig = try self.chain(isManual: true)
        rig.send(.requestsBounce("requested"), from: "db")
        #expect(self.finishStops(&rig) == ["web", "migration", "pool", "db"])
        self.start(&rig)
        #expect(rig.state("migration") == .parked)
        rig.send(.request(.resume, rig.id("migration")))
        #expect(rig.state("migration") == .starting)
    }

    @Test("a manual job that the end of a tenure interrupts does not run in the next one")
    func interrupted() throws {
        var rig = try self.chain(isManual: true)
        rig.send(.request(.resume, rig.id("migration")))
        #expect(self.finishStops(&rig) == ["web", "migration"])
        rig.started("migration")
        rig.send(.requestsBounce("requested"), from: "db")
        #expect(self.finishStops(&rig) == ["migration", "pool", "db"])
        self.start(&rig)
        #expect(rig.state("migration") == .parked)
    }

    @Test("a lease is released after the dependents of a job, which get a new result in each tenure")
    func results() async throws {
        let journal = Journal()
        let (lease, result) = (TestLease(journal), Resource<UInt64>("result"))
        let graph = Graph {
            lease.manifold()
            Manifold.job(result, needs: .leader) { $0 }
            Manifold("user", needs: result) { Recording(name: "\($0)", journal: journal) }
        }
        try await withEngine(graph) { _ in
            await journal.wait(for: "run 1")
            lease.request()
            await journal.wait(for: "run 2")
        }
        #expect(journal.lines == ["run 1", "end 1", "released 1", "run 2", "end 2", "released 2"])
    }
}
