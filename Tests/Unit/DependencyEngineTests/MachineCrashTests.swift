import DependencyEngine
import Testing

@Suite struct MachineCrashTests {
    /// Four running manifolds: `b` needs `a`, `c` needs `b`, and `watcher` uses `a` as a deferred input.
    private func chain() throws -> MachineRig {
        var rig = try MachineRig([
            declare("a", policy: .exact()), declare("b", needs: ["a"], policy: .exact()),
            declare("c", needs: ["b"], policy: .exact()), declare("watcher", deferred: ["a"]),
        ])
        rig.started("a", "b", "c", "watcher")
        return rig
    }

    @Test("after a crash, deferred handles are empty, and dependents stop in order before the restart")
    func order() throws {
        var rig = try self.chain()
        rig.failed("a")
        #expect(rig.report["watcher"]?.inputs.first?.available == false)
        #expect(rig.report["c"]?.reason == "its input b stops (a: broken)")
        #expect(rig.report["b"]?.reason == "its input a stops (broken); waits for c to finish")
        rig.ended("c")
        #expect(rig.report["b"]?.reason == "its input a stops (broken)")
        rig.ended("b")
        rig.advance(.seconds(1))
        rig.started("a", "b", "c")
        #expect(["a", "b", "c"].allSatisfy { rig.report[$0]?.state == .ready && rig.report[$0]?.generation == 2 })
        #expect(rig.report["watcher"]?.generation == 1, "a deferred input restarts nothing")
        #expect(rig.report["watcher"]?.inputs.first?.available == true)
    }

    @Test("a crashed manifold restarts when its back-off has passed and its dependents have ended")
    func both() throws {
        var rig = try self.chain()
        rig.failed("a")
        rig.advance(.seconds(3))
        #expect(rig.state("a") == .waiting)
        rig.ended("c")
        rig.ended("b")
        #expect(rig.state("a") == .starting)
    }

    @Test("errors of dependents after a crash of their input are not counted, even before they are asked to stop")
    func notCounted() throws {
        var rig = try self.chain()
        rig.failed("a")
        rig.failed("b")
        rig.failed("c")
        rig.advance(.seconds(1))
        rig.started("a", "b", "c")
        #expect(["a", "b", "c"].map { rig.report[$0]?.failureCount } == [1, 0, 0])
        #expect(rig.state("c") == .ready)
    }

    @Test("a failing input restarts once, and so does each dependent")
    func onceEach() throws {
        var rig = try self.chain()
        rig.failed("a")
        rig.ended("c", "b")
        rig.advance(.seconds(1))
        rig.started("a", "b", "c")
        rig.advance(.seconds(600))
        #expect(["a", "b", "c"].map { rig.report[$0]?.generation } == [2, 2, 2])
    }

    @Test("an injected failure counts as a crash, and the failed worker must end before the restart")
    func injected() throws {
        var rig = try self.chain()
        rig.send(.fail(rig.id("a"), MachineFailure(kind: .failed, message: "broken")))
        #expect(rig.report["watcher"]?.inputs.first?.available == false)
        #expect(rig.report["a"]?.reason == "it failed; waits for b to finish")
        #expect(rig.report["a"]?.failureCount == 1)
        rig.advance(.seconds(2))
        rig.ended("c", "b")
        #expect(rig.state("a") == .stopping, "the failed worker still runs")
        rig.failed("a")
        #expect(rig.state("a") == .starting)
        #expect(rig.report["a"]?.failureCount == 1)
    }

    @Test("two manifolds that crash at the same time both back off and restart in order")
    func two() throws {
        var rig = try self.chain()
        rig.failed("b")
        rig.failed("a")
        rig.ended("c")
        rig.advance(.seconds(1))
        rig.started("a")
        #expect(rig.state("b") == .starting)
        rig.started("b", "c")
        #expect(rig.state("c") == .ready)
        #expect(rig.report["b"]?.failureCount == 1)
    }
}
