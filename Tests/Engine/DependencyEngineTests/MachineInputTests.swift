import Testing

@testable import DependencyEngine

/// Tests optional and deferred inputs. A change of an optional input restarts the manifold that uses it, and a change
/// of a deferred input does not.
///
/// The settle window is the time for which the engine collects changes of inputs, so that several changes cause only
/// one restart.
@Suite struct MachineInputTests {
    @Test("an optional input that is not installed does not delay a start")
    func absent() throws {
        var rig = try MachineRig([declare("b", optional: ["a"])])
        #expect(rig.take() == ["start b"])
    }

    @Test("a start waits for an optional input that is about to be ready, but no longer than the settle window")
    func aboutToBeReady() throws {
        var rig = try MachineRig([declare("b", optional: ["a"]), declare("a")])
        #expect(rig.take() == ["start a"])
        rig.started("a")
        #expect(rig.take() == ["publish a", "start b"])
        #expect(rig.node("b").received == [1])

        rig = try MachineRig([declare("b", optional: ["a"]), declare("a")])
        rig.advance(.milliseconds(49))
        #expect(rig.take() == ["start a"])
        #expect(!rig.machine.isSettled)
        rig.advance(.milliseconds(1))
        #expect(rig.take() == ["start b"])
    }

    @Test("a start does not wait for an optional input that has failed")
    func failsBeforeReady() throws {
        var rig = try MachineRig([declare("b", optional: ["a", "o"]), declare("a"), declare("o")])
        rig.failed("a")
        #expect(rig.take() == ["start a", "start o"])
        rig.failed("o")
        #expect(rig.take() == ["start b"])
    }

    @Test("twenty optional inputs that become ready within 50 ms cause one restart, not twenty")
    func settles() throws {
        let names = (0..<20).map { "o\($0)" }
        var rig = try MachineRig([declare("leaf", optional: names), declare("after", needs: ["leaf"])])
        rig.started("leaf", "after")
        for name in names {
            try rig.install([declare(name)])
            rig.started(name)
            rig.advance(.milliseconds(2))
        }
        _ = rig.take()
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["retract after", "stop after"])
        rig.ended("after")
        rig.ended("leaf")
        rig.started("leaf", "after")
        rig.advance(.seconds(1))
        #expect(rig.node("leaf").generation == 2)
        #expect(rig.node("after").generation == 2)
        #expect(rig.node("leaf").received == Array(repeating: 1, count: 20))
    }

    @Test("a user of an optional input stops before it, and restarts without it")
    func goes() throws {
        var rig = try MachineRig([declare("a"), declare("b", optional: ["a"])])
        rig.started("a")
        rig.started("b")
        _ = rig.take()
        rig.send(.request(.park, rig.id("a")))
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["retract a", "stop a", "start b"])
        rig.ended("a")
        rig.started("b")
        #expect(rig.node("b").received == [0])
        #expect(rig.state("b") == .ready)
    }

    @Test("an optional input that restarts quickly causes one restart of its user")
    func bounces() throws {
        var rig = try MachineRig([declare("a"), declare("b", optional: ["a"])])
        rig.started("a")
        rig.started("b")
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("b")
        rig.ended("a")
        rig.advance(.milliseconds(10))
        rig.started("a")
        rig.started("b")
        rig.advance(.seconds(1))
        #expect(rig.node("b").generation == 2)
        #expect(rig.node("b").received == [2])
    }

    @Test("an optional input that is ready only briefly causes no restart")
    func flaps() throws {
        var rig = try MachineRig([declare("b", optional: ["a"])])
        rig.started("b")
        try rig.install([declare("a", policy: .exact())])
        rig.started("a")
        rig.advance(.milliseconds(20))
        rig.failed("a")
        rig.advance(.milliseconds(500))
        #expect(rig.node("b").generation == 1)
        #expect(rig.state("b") == .ready)
    }

    @Test("deferred inputs do not affect the order of starts and cause no restart")
    func deferred() throws {
        var rig = try MachineRig([declare("a", deferred: ["b"]), declare("b", needs: ["a"])])
        rig.started("a")
        rig.started("b")
        #expect(rig.take() == ["start a", "publish a", "start b", "publish b"])
        rig.send(.request(.bounce, rig.id("b")))
        rig.ended("b")
        rig.started("b")
        #expect(rig.take() == ["retract b", "stop b", "start b", "publish b"])
        #expect(rig.node("a").generation == 1)
    }

    @Test("deferred handles keep their value until all dependents of a planned stop have ended")
    func retractedLate() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"]), declare("c", deferred: ["a"])])
        rig.started("a", "b", "c")
        _ = rig.take()
        rig.send(.request(.bounce, rig.id("a")))
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["retract a", "stop a"])
    }
}
