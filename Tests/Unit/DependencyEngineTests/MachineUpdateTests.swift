import Testing

@testable import DependencyEngine

@Suite struct MachineUpdateTests {
    /// Three running manifolds: `b` needs `a`, and `c` needs `b`.
    private func running() throws -> MachineRig {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"]), declare("c", needs: ["b"])])
        rig.started("a", "b", "c")
        _ = rig.take()
        return rig
    }

    @Test("when a manifold is replaced, its dependents stop first, and each manifold restarts once")
    func replaced() throws {
        var rig = try self.running()
        try rig.update(removing: ["a"], installing: [declare("a", site: "New.swift:1")])
        #expect(rig.take() == ["retract c", "stop c"])
        #expect(rig.state("a") == .stopping)
        rig.ended("c")
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["retract a", "stop a"])
        rig.ended("a")
        #expect(rig.take() == ["start a"])
        #expect(rig.node("a").manifold?.site == "New.swift:1")
        rig.started("a", "b", "c")
        #expect(rig.take() == ["publish a", "start b", "publish b", "start c", "publish c"])
        #expect(rig.machine.isSettled)
    }

    @Test("several manifolds that are replaced together start once each, with their new outputs")
    func severalReplaced() throws {
        var rig = try self.running()
        // The manifolds are listed in another order than the one in which they must start.
        try rig.update(
            removing: ["a", "c", "b"],
            installing: [declare("b", needs: ["a"]), declare("a"), declare("c")]
        )
        rig.ended("c", "b", "a")
        #expect(rig.take().filter { $0.hasPrefix("start") } == ["start c", "start a"])
        rig.started("c", "a", "b")
        #expect(rig.take().filter { $0.hasPrefix("start") } == ["start b"])
        #expect(rig.state("b") == .ready)
    }

    @Test("one update can remove some manifolds and add others, and dependents of removed ones wait")
    func mixed() throws {
        var rig = try self.running()
        try rig.update(removing: ["b"], installing: [declare("d", needs: ["a"])])
        #expect(rig.take() == ["retract c", "stop c", "start d"])
        rig.ended("c", "b")
        #expect(rig.take() == ["retract b", "stop b"])
        #expect(rig.state("b") == .unknown)
        #expect(rig.state("c") == .waiting)
        #expect(rig.state("a") == .ready, "it was not replaced")
    }

    @Test("a new manifold does not start with the output of a manifold that is being replaced")
    func newcomerWaits() throws {
        var rig = try self.running()
        try rig.update(removing: ["a"], installing: [declare("a"), declare("d", needs: ["a"])])
        #expect(!rig.take().contains("start d"))
        rig.ended("c", "b", "a")
        rig.started("a")
        #expect(rig.take().suffix(3) == ["publish a", "start b", "start d"])
    }

    @Test(
        "a manifold that does not run is replaced immediately, and its failures are forgotten"
    )
    func notRunning() throws {
        var rig = try MachineRig([declare("a", policy: .exact(budget: 1)), declare("b", needs: ["a"])])
        rig.failed("a")
        #expect(rig.state("a") == .parked)
        _ = rig.take()
        try rig.update(removing: ["a"], installing: [declare("a")])
        #expect(rig.take() == ["start a"])
        #expect(rig.node("a").failures.inARow == 0)
        #expect(rig.node("a").failures.lastError == nil)
    }

    @Test("a rejected update changes nothing")
    func refused() throws {
        var rig = try self.running()
        let before = rig.report
        #expect(throws: EngineError.unknownManifold("nobody")) {
            try rig.update(removing: ["a", "nobody"], installing: [declare("a"), declare("d")])
        }
        #expect(throws: EngineError.duplicate(name: "b", site: "Graph/b.swift:1", existing: "Graph/b.swift:1")) {
            try rig.update(removing: ["a"], installing: [declare("a"), declare("b")])
        }
        let other = declare("a", outputType: Int.self)
        #expect(throws: EngineError.typeMismatch(name: "a", provided: "Int", needed: "()", by: "b")) {
            try rig.update(removing: ["a"], installing: [other])
        }
        #expect(throws: EngineError.self) {
            try rig.update(removing: ["a"], installing: [declare("a", needs: ["c"])])
        }
        #expect(rig.take().isEmpty)
        #expect(rig.report == before)
        #expect(rig.machine.nodes.indices.allSatisfy { rig.machine.replacements.pending[$0] == nil })
    }

    @Test(
        "an update is checked against the resulting graph, without the removed manifolds"
    )
    func checkedAsItWillBe() throws {
        var rig = try self.running()
        let a = declare("a", needs: ["c"], outputType: Int.self)
        try rig.update(removing: ["a", "b", "c"], installing: [a, declare("b"), declare("c", needs: ["b"])])
        rig.ended("c", "b", "a")
        rig.started("b", "c", "a")
        #expect(["a", "b", "c"].allSatisfy { rig.state($0) == .ready })
    }

    @Test("if a manifold is replaced twice before it has stopped, only the last declaration starts")
    func twice() throws {
        var rig = try self.running()
        try rig.update(removing: ["b"], installing: [declare("b", needs: ["a"], site: "Second.swift:1")])
        try rig.update(removing: ["b"], installing: [declare("b", needs: ["x"], site: "Third.swift:1")])
        #expect(rig.machine.replacements.pending[rig.id("b")]?.site == "Third.swift:1")
        rig.ended("c", "b")
        #expect(rig.state("b") == .waiting, "the third declaration needs x, which is not installed")
        #expect(rig.node("b").manifold?.site == "Third.swift:1")
        // `b` now needs `x`, and `c` needs `b`. If `x` needed `c`, there would be a cycle.
        #expect(throws: EngineError.self) { try rig.install([declare("x", needs: ["c"])]) }
        try rig.install([declare("x")])
        rig.started("x", "b", "c")
        #expect(rig.state("c") == .ready)
    }

    @Test("types and cycles are checked against declarations that still wait for an old instance to end")
    func againstPending() throws {
        var rig = try self.running()
        try rig.update(removing: ["b"], installing: [declare("b", needs: ["x"])])
        let x = declare("x", outputType: Int.self)
        #expect(throws: EngineError.typeMismatch(name: "x", provided: "Int", needed: "()", by: "b")) {
            try rig.install([x])
        }
        #expect(throws: EngineError.self) { try rig.install([declare("x", needs: ["b"])]) }
        #expect(throws: EngineError.self) { try rig.install([declare("b")]) }
    }

    @Test("uninstalling a manifold also removes a declaration that waits to replace it")
    func uninstalledMeanwhile() throws {
        var rig = try self.running()
        try rig.update(removing: ["c"], installing: [declare("c")])
        try rig.update(removing: ["c"])
        rig.ended("c")
        #expect(rig.state("c") == .unknown)
        try rig.update(removing: ["b"], installing: [declare("b")])
        try rig.update(removing: ["b"])
        #expect(throws: EngineError.unknownManifold("b")) { try rig.update(removing: ["b"]) }
        rig.ended("b")
        #expect(rig.state("b") == .unknown)
        #expect(rig.take().filter { $0.hasPrefix("start") }.isEmpty)
    }

    @Test("a manifold can be installed again while its old instance stops")
    func installedAgain() throws {
        var rig = try self.running()
        try rig.update(removing: ["c"])
        try rig.install([declare("c", needs: ["a"])])
        #expect(rig.take() == ["retract c", "stop c"])
        rig.ended("c")
        #expect(rig.take() == ["start c"])
    }

    @Test("a parked manifold stays parked when it is replaced")
    func parked() throws {
        var rig = try self.running()
        rig.send(.request(.park, rig.id("c")))
        rig.ended("c")
        try rig.update(removing: ["b", "c"], installing: [declare("b", needs: ["a"]), declare("c", needs: ["a"])])
        rig.send(.request(.park, rig.id("b")))
        rig.ended("b")
        #expect(rig.state("b") == .parked)
        #expect(rig.state("c") == .parked)
        _ = rig.take()
        rig.send(.request(.resume, rig.id("b")))
        rig.send(.request(.resume, rig.id("c")))
        #expect(rig.take() == ["start b", "start c"])
    }

    @Test("an old instance that does not end is abandoned, and replaced after its end")
    func abandoned() throws {
        var rig = try self.running()
        try rig.update(removing: ["c"], installing: [declare("c", needs: ["b"])])
        rig.advance(.seconds(15))
        #expect(rig.take() == ["retract c", "stop c", "cancel c", "abandon c"])
        #expect(rig.node("c").abandoned.count == 1)
        rig.send(.worker(rig.id("c"), generation: 1, .failed(MachineFailure(Broken()))))
        #expect(rig.node("c").abandoned.count == 0)
        rig.started("c")
        #expect(rig.state("c") == .ready)
    }

    @Test("a shutdown during an update ends the engine without new starts")
    func shutdownMeanwhile() throws {
        var rig = try self.running()
        try rig.update(removing: ["b"], installing: [declare("b")])
        rig.send(.shutdown(.graceful))
        rig.ended("c", "b", "a")
        #expect(rig.outcome == .completed)
        #expect(!rig.take().contains { $0.hasPrefix("start") })
        #expect(throws: EngineError.ended) { try rig.install([declare("d")]) }
    }

    @Test("errors of a replaced instance are not counted for its successor")
    func notCounted() throws {
        var rig = try self.running()
        try rig.update(removing: ["c"], installing: [declare("c")])
        rig.failed("c")
        #expect(rig.node("c").failures.inARow == 0)
        #expect(rig.node("c").failures.total == 0)
        #expect(rig.state("c") == .starting)
    }
}
