import Testing

@testable import DependencyEngine

@Suite struct MachineOrderTests {
    @Test(
        "the ends of a chain of handles stop in order, even if its middle has failed",
        arguments: ["shutdown", "removal", "park"]
    )
    func chain(cause: String) throws {
        let names = ["db", "cache", "web"]
        var rig = try MachineRig([declare("db"), declare("cache", deferred: ["db"]), declare("web", after: ["cache"])])
        rig.started("db", "cache", "web")
        rig.failed("cache")
        #expect(rig.state("web") == .ready)
        switch cause {
        case "shutdown": rig.send(.shutdown(.graceful))
        case "removal": try rig.update(removing: names)
        default: rig.send(.request(.park, names.map(rig.id)))
        }
        #expect(rig.take().filter { $0.hasPrefix("stop") } == ["stop web"])
        #expect(rig.report["db"]?.reason?.hasSuffix("waits for web to finish") == true)
        rig.ended("web")
        #expect(rig.take().contains("stop db"))
    }

    @Test("the holder of a lease that is running out does not wait for the users of its handle")
    func lease() throws {
        var rig = try MachineRig([
            declare("lease"), declare("holder", needs: ["lease"]), declare("web", deferred: ["holder"]),
        ])
        rig.started("lease", "holder", "web")
        rig.send(.shutdown(.graceful))
        #expect(!rig.take().contains("stop holder"))
        rig.send(.requestsBounce("lost"), from: "lease")
        #expect(rig.take() == ["retract holder", "stop holder"])
    }

    @Test("a job with a handle repeats its work only with the new provider, and `after` repeats nothing")
    func repeatedJob() throws {
        var rig = try MachineRig([
            declare("db"), declare("slow", needs: ["db"]),
            declare("job", deferred: ["db"], readiness: .signalled, isJob: true),
            declare("later", after: ["db"], readiness: .signalled, isJob: true),
        ])
        rig.started("db", "slow", "job", "later")
        for job in ["job", "later"] { rig.signalReady(job) }
        try rig.update(removing: ["db"], installing: [declare("db")])
        rig.ended("job")
        #expect(rig.state("job") == .waiting)
        rig.ended("slow", "db")
        #expect(rig.state("job") == .starting && rig.state("later") == .ready)
    }
}
