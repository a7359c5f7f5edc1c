import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite struct MachineCycleTests {
    private func path(_ batches: [[Manifold]]) throws -> [String]? {
        var rig = try MachineRig()
        for batch in batches {
            do {
                try rig.install(batch)
            } catch let error as EngineError where error.code == .cycle {
                return error.manifolds + error.manifolds.prefix(1)
            }
        }
        return nil
    }

    @Test("the error for a cycle starts with the alphabetically first name, in any order of installation")
    func deterministic() throws {
        let ring = [declare("c", needs: ["a"]), declare("a", needs: ["b"]), declare("b", needs: ["c"])]
        let bystanders = [declare("0", needs: ["a"]), declare("z")]
        var generator = SeededGenerator(seed: 7)
        for _ in 0..<50 {
            let order = (ring + bystanders).shuffled(using: &generator)
            #expect(try self.path([order]) == ["a", "b", "c", "a"])
            #expect(try self.path(order.map { [$0] }) == ["a", "b", "c", "a"])
        }
    }

    @Test("the error for a cycle contains the source location of each declaration")
    func sites() throws {
        var rig = try MachineRig([declare("a", needs: ["b"], site: "M/A.swift:3")])
        let error = #expect(throws: EngineError.self) {
            try rig.install([declare("b", needs: ["a"], site: "M/B.swift:9")])
        }
        #expect(
            error?.description
                == "manifolds need each other in a cycle: a (M/A.swift:3) → b (M/B.swift:9) → a (M/A.swift:3); "
                + "make one of these inputs deferred"
        )
    }

    @Test("a manifold that needs itself is rejected as a cycle")
    func selfLoop() throws {
        #expect(try self.path([[declare("a", needs: ["a"])]]) == ["a", "a"])
    }

    @Test("a cycle is rejected, even if it is closed by a name that was not installed before")
    func closesLater() throws {
        #expect(try self.path([[declare("a", needs: ["b"])], [declare("b", needs: ["a"])]]) == ["a", "b", "a"])
    }

    @Test("a cycle of required and optional inputs is rejected, but deferred inputs may form one")
    func kinds() throws {
        #expect(try self.path([[declare("a", needs: ["b"]), declare("b", optional: ["a"])]]) == ["a", "b", "a"])
        #expect(try self.path([[declare("a", needs: ["b"]), declare("b", deferred: ["a"])]]) == nil)
    }

    @Test("a complex graph without a cycle can be installed, and an edge that closes a cycle is rejected")
    func tangled() throws {
        let names = (0..<30).map { "m\(String($0 + 10))" }
        let graph = names.indices.map { index in
            declare(names[index], needs: names[..<index].filter { _ in index % 3 != 1 })
        }
        var rig = try MachineRig(graph)
        let count = rig.machine.nodes.count
        try rig.install([declare("x", needs: [names[29], "y"])])
        #expect(throws: EngineError.self) { try rig.install([declare("y", needs: ["x"])]) }
        #expect(rig.machine.nodes.count == count + 2)
        #expect(rig.state("y") == .unknown)
    }

    @Test("a provider with another type than needed is rejected, in any order of installation")
    func types() throws {
        let provider = declare("a", outputType: Int.self)
        let user = Manifold("b", needs: Resource<String>("a").deferred) { _ in ClosureWorker { _ in } }
        let expected = EngineError.typeMismatch(name: "a", provided: "Int", needed: "String", by: "b")
        #expect(throws: expected) { _ = try MachineRig([provider, user]) }
        var first = try MachineRig([user])
        #expect(throws: expected) { try first.install([provider]) }
        var second = try MachineRig([provider])
        #expect(throws: expected) { try second.install([user]) }
    }
}
