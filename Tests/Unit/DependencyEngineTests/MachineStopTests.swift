import HoldfastUtilities
import Logging
import Testing

@testable import DependencyEngine

@Suite struct MachineStopTests {
    private func chain(_ extra: [Manifold] = []) throws -> MachineRig {
        var rig = try MachineRig(
            [declare("a"), declare("b", needs: ["a"]), declare("c", needs: ["b", "a"])] + extra
        )
        rig.started("a", "b", "c")
        _ = rig.take()
        return rig
    }

    @Test("a bounce stops dependents before their input, and restarts all levels without a delay")
    func bounce() throws {
        var rig = try self.chain()
        rig.send(.request(.bounce, rig.id("a")))
        #expect(rig.take() == ["retract c", "stop c"])
        rig.ended("c")
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["retract a", "stop a"])
        rig.ended("a")
        #expect(rig.take() == ["start a"], "a bounce has no delay")
        rig.started("a", "b", "c")
        #expect(["a", "b", "c"].map { rig.node($0).generation } == [2, 2, 2])
    }

    /// Three running manifolds: `b` needs `a`, and `c` needs `b`.
    private func line() throws -> MachineRig {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"]), declare("c", needs: ["b"])])
        rig.started("a", "b", "c")
        return rig
    }

    @Test("the reason of each stop contains its first cause")
    func causes() throws {
        var rig = try self.line()
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("c", "b")
        #expect(
            rig.events.filter { $0.kind == .stopping }.map(\.reason) == [
                "its input b stops (a: bounced on request)", "its input a stops (bounced on request)",
                "bounced on request",
            ]
        )
    }

    @Test(
        "if a worker ends by itself, the reason for the stops of its dependents says why",
        arguments: [
            (Broken(), "broken"), (Verdict.bounce("another controller leads"), "another controller leads"),
            (Verdict.park("a key"), "a key"),
        ] as [((any Error)?, String)]
    )
    func causesOfEnds(error: (any Error)?, text: String) throws {
        var rig = try self.line()
        rig.ended("a", error: error)
        #expect(rig.events.last { $0.kind == .stopping }?.reason == "its input b stops (a: \(text))")
        rig.advance(.seconds(5))
        rig.ended("c")
        #expect(rig.events.last { $0.kind == .stopping }?.reason == "its input a stops (\(text))")
        // `a` may start again as soon as `b` has ended.
        rig.ended("b")
        #expect(rig.events.last { $0.kind == .stopped }?.reason == "its input a stops (\(text))")
    }

    @Test("the reason for the stops of dependents contains what a worker says when it asks for a restart")
    func causeOfRestart() throws {
        var rig = try self.line()
        rig.send(.worker(rig.id("a"), generation: 1, .requestsBounce("its part of settings changed")))
        #expect(rig.events.last?.reason == "its input b stops (a: its part of settings changed)")
    }

    @Test("a manifold restarts only after all dependents of its old instance have ended, even if they stop slowly")
    func noOverlap() throws {
        var rig = try self.chain()
        rig.failed("a")
        rig.advance(.seconds(8))
        #expect(!rig.take().contains("start a"))
        #expect(rig.state("a") == .waiting)
        #expect(rig.machine.reason(rig.id("a"), now: rig.now) == "waits for b, c to finish")
    }

    @Test("errors after a requested stop are not counted as failures")
    func notCounted() throws {
        var rig = try self.chain()
        rig.send(.request(.bounce, rig.id("b")))
        rig.failed("c")
        rig.failed("b")
        #expect(rig.take() == ["retract c", "stop c", "retract b", "stop b", "start b"])
        #expect(rig.node("b").failures.total == 0)
        #expect(rig.events.contains { $0.kind == .stopped && $0.error == "broken" })
    }

    @Test("an error ends a requested stop immediately")
    func throwingStop() throws {
        var rig = try self.chain()
        rig.send(.request(.park, rig.id("c")))
        rig.failed("c")
        #expect(rig.state("c") == .parked)
        #expect(rig.machine.isSettled)
    }

    @Test("a worker that ignores its stop is cancelled after 10 s and abandoned 5 s later")
    func deadlines() throws {
        var rig = try self.chain()
        rig.send(.request(.bounce, rig.id("b")))
        rig.advance(.seconds(10))
        #expect(rig.take() == ["retract c", "stop c", "cancel c"])
        #expect(rig.events.last?.error == "it did not stop in time after the request")
        rig.advance(.seconds(5))
        #expect(rig.take() == ["abandon c", "retract b", "stop b"])
        #expect(rig.report["c"]?.abandoned == 1)
        rig.ended("b")
        rig.started("b")
        #expect(rig.state("c") == .waiting)
        rig.ended("c")
        #expect(rig.state("c") == .starting && rig.node("c").generation == 2)
    }

    @Test("each manifold can have its own deadlines")
    func ownDeadlines() throws {
        var rig = try MachineRig([
            declare("a", deadlines: StopDeadlines(graceful: .seconds(1), cancelled: .milliseconds(100)))
        ])
        rig.started("a")
        rig.send(.request(.park, rig.id("a")))
        _ = rig.take()
        rig.advance(.milliseconds(1100))
        #expect(rig.take() == ["cancel a", "abandon a"])
        #expect(rig.now == .milliseconds(1100))
    }

    @Test("a parked manifold stays down until it is resumed, and its dependents wait")
    func park() throws {
        var rig = try self.chain()
        rig.send(.request(.park, rig.id("b")))
        rig.ended("c")
        rig.ended("b")
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        rig.advance(.seconds(600))
        #expect(rig.state("b") == .parked)
        #expect(rig.state("c") == .waiting)
        rig.send(.request(.resume, rig.id("b")))
        rig.started("b", "c")
        #expect(rig.state("c") == .ready)
    }

    @Test("a manifold can be parked before its first start, and resumed while it stops")
    func parkEdges() throws {
        var rig = try MachineRig([declare("a", needs: ["x"])])
        rig.send(.request(.park, rig.id("a")))
        try rig.install([declare("x")])
        rig.started("x")
        #expect(rig.state("a") == .parked)
        rig.send(.request(.resume, rig.id("a")))
        rig.started("a")
        rig.send(.request(.park, rig.id("a")))
        rig.send(.request(.resume, rig.id("a")))
        #expect(rig.state("a") == .stopping)
        rig.ended("a")
        #expect(rig.state("a") == .starting)
    }

    @Test("a bounce begins the next attempt of a manifold that backs off, and does not affect a parked one")
    func bounceOthers() throws {
        var rig = try MachineRig([declare("a"), declare("b")])
        rig.failed("a")
        rig.send(.request(.park, rig.id("b")))
        rig.ended("b")
        _ = rig.take()
        rig.send(.request(.bounce, rig.id("a")))
        rig.send(.request(.bounce, rig.id("b")))
        #expect(rig.take() == ["start a"])
    }

    @Test("uninstalling stops dependents first, and they restart with a new manifold of the same name")
    func uninstall() throws {
        var rig = try self.chain()
        try rig.update(removing: ["b"])
        rig.ended("c")
        rig.ended("b")
        #expect(rig.take() == ["retract c", "stop c", "retract b", "stop b"])
        #expect(rig.state("b") == .unknown)
        #expect(rig.state("c") == .waiting)
        try rig.install([declare("b")])
        rig.started("b", "c")
        #expect(rig.state("c") == .ready)
        rig.send(.request(.bounce, rig.id("a")))
        #expect(rig.state("b") == .ready, "the new b does not need a")
    }

    @Test("messages from an old instance do not affect the current one")
    func oldMessages() throws {
        var rig = try MachineRig([declare("a", readiness: .signalled, draining: .seconds(5))])
        rig.started("a")
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        _ = rig.take()
        rig.send(.worker(rig.id("a"), generation: 1, .waits(for: "something")))
        #expect(rig.machine.reason(rig.id("a"), now: rig.now) == "has not reported that it is ready")
        rig.send(.worker(rig.id("a"), generation: 1, .requestsBounce("changed")))
        #expect(rig.take() == [])
        rig.send(.shutdown(.graceful))
        rig.send(.worker(rig.id("a"), generation: 1, .finishedDraining))
        #expect(rig.take() == ["drain a"])
    }

    @Test("outdated timers are removed")
    func oldDeadlines() throws {
        var rig = try MachineRig([declare("a")])
        for _ in 1...1000 {
            rig.started("a")
            rig.send(.request(.bounce, rig.id("a")))
            rig.ended("a")
        }
        #expect(rig.node("a").generation == 1001)
        #expect(rig.machine.timers.heap.count + rig.machine.timers.unsorted.count <= 257)
    }
}
