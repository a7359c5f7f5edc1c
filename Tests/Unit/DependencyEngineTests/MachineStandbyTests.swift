import Testing

@testable import DependencyEngine

@Suite struct MachineStandbyTests {
    @Test("the time to become ready begins after the standby, and the worker can extend it")
    func readyTime() throws {
        var rig = try MachineRig([
            declare("a", readiness: .signalled(within: .seconds(10))), declare("b", needs: ["a"]),
        ])
        rig.send(.standby, from: "a")
        #expect(rig.report["a"]?.standby == false)
        rig.send(.waits(for: "a lease", onPurpose: true), from: "a")
        rig.advance(.seconds(600))
        #expect(rig.report["a"]?.standby == true && rig.state("b") == .waiting && rig.machine.isSettled)
        rig.started("a")
        rig.send(.needsTime(.seconds(30)), from: "a")
        rig.advance(.seconds(29))
        #expect(rig.state("a") == .started && rig.report["a"]?.standby == false)
        rig.advance(.seconds(1))
        #expect(rig.state("a") == .stopping)
    }

    @Test(
        "no worker drains until those that stop first have ended, even if they ask for more time",
        arguments: [false, true]
    )
    func stopsFirst(isDeferred: Bool) throws {
        var leases = declare("leases")
        leases.stopsFirst = true
        let holder = isDeferred ? declare("holder", deferred: ["leases"]) : declare("holder", needs: ["leases"])
        var rig = try MachineRig([declare("raft", draining: .seconds(1)), leases, holder])
        rig.started("raft", "leases", "holder")
        _ = rig.take()
        rig.send(.shutdown(.graceful))
        rig.send(.needsTime(.seconds(60)), from: "holder")
        rig.advance(.seconds(59))
        #expect(rig.take() == ["retract holder", "stop holder"])
        rig.ended("holder", "leases")
        #expect(rig.take().last == "drain raft")
    }

    @Test("the time limit begins again when a worker is no longer off, and a ready worker cannot be off")
    func endOfOff() throws {
        var rig = try MachineRig([declare("a", readiness: .probed(within: .seconds(5))), declare("b")])
        rig.started("a", "b")
        for name in ["a", "b"] { rig.send(.waits(for: "a flag", onPurpose: true), from: name) }
        #expect(rig.state("b") == .ready && rig.events.last?.reason == "cannot be off")
        rig.send(.probeFailed("refused"), from: "a")
        rig.advance(.seconds(60))
        #expect(rig.report["a"]?.standby == true)
        rig.send(.waits(for: "the disk"), from: "a")
        rig.advance(.seconds(5))
        #expect(rig.node("a").failures.total == 1)
    }
}
