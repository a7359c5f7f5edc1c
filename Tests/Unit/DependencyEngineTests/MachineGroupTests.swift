import DependencyEngineTools
import Testing

@testable import DependencyEngine

/// Tests resource groups. A manifold that needs a group receives the outputs of all members that are ready.
///
/// The settle window is the time for which the engine collects changes of inputs, so that several changes cause only
/// one restart.
@Suite struct MachineGroupTests {
    private func members(_ count: Int) -> [Manifold] {
        (0..<count).map { declare("m\($0)", joins: ["g"], policy: .exact()) }
    }

    private func names(of rig: MachineRig, _ name: String) -> [String] {
        rig.node(name).inputs.map { rig.machine.nodes[$0.provider].name }.sorted()
    }

    /// Checks that inputs and dependents match. For example, if `c` has the input `m0`, then `m0` must have the
    /// dependent `c`.
    private func checkEdges(_ rig: MachineRig, sourceLocation: SourceLocation = #_sourceLocation) {
        for (id, node) in rig.machine.nodes.enumerated() {
            for (index, input) in node.inputs.enumerated() {
                let count = rig.machine.nodes[input.provider].dependents.count {
                    $0.manifold == id && $0.input == index
                }
                #expect(count == 1, sourceLocation: sourceLocation)
            }
            for dependent in node.dependents {
                let input = rig.machine.nodes[dependent.manifold].inputs[dependent.input]
                #expect(input.provider == id, sourceLocation: sourceLocation)
            }
        }
    }

    @Test("a manifold that needs a group starts as soon as no further member is about to be ready")
    func start() throws {
        var rig = try MachineRig([declare("c", collects: ["g"])] + self.members(3))
        rig.started("m0", "m1")
        #expect(rig.take() == ["start m0", "start m1", "start m2", "publish m0", "publish m1"])
        rig.failed("m2")
        #expect(rig.take() == ["start c"])
        #expect(rig.node("c").received == [1, 1, 0])
    }

    @Test("a slow member delays the start no longer than five seconds")
    func bounded() throws {
        var rig = try MachineRig([declare("c", collects: ["g"])] + self.members(2))
        rig.started("m0")
        _ = rig.take()
        rig.advance(.seconds(5))
        #expect(rig.report["c"]?.reason == "waits a few seconds for the start of m1")
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["start c"])
        #expect(rig.node("c").received == [1, 0])
    }

    @Test(
        "the user of a group waits for a restarting member until that is ready or stays down",
        arguments: ["ready", "failed", "parked", "off", "no input", "no deferred input", "removed"]
    )
    func restartingMember(outcome: String) throws {
        var rig = try MachineRig([
            declare("c", collects: ["g"]), declare("x"), declare("m", needs: ["x"], deferred: ["y"], joins: ["g"]),
        ])
        rig.started("x", "m", "c")
        rig.send(.request(.bounce, rig.id("m")))
        for name in ["c", "m"] {
            rig.ended(name)
            rig.advance(.seconds(2))
            #expect(rig.state("c") == .waiting)
        }
        switch outcome {
        case "ready": rig.started("m")
        case "failed": rig.failed("m")
        case "parked": rig.send(.request(.park, rig.id("m")))
        case "off": rig.send(.waits(for: "a flag", onPurpose: true), from: "m")
        case "no deferred input": rig.send(.awaitsInput("y"), from: "m")
        case "removed": try rig.update(removing: ["m"])
        default:
            rig.failed("x")
            rig.ended("m")
        }
        #expect(rig.state("c") == .starting && rig.node("c").generation == 2)
    }

    @Test("an empty group does not delay a start")
    func empty() throws {
        var rig = try MachineRig([declare("c", collects: ["g"])])
        #expect(rig.take() == ["start c"])
    }

    @Test("twenty members that become ready within the settle window cause one restart")
    func arrive() throws {
        var rig = try MachineRig([declare("c", collects: ["g"]), declare("after", needs: ["c"])])
        rig.started("c")
        rig.started("after")
        for member in self.members(20) {
            try rig.install([member])
            rig.started(member.name)
            rig.advance(.milliseconds(2))
        }
        _ = rig.take()
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["retract after", "stop after"])
        rig.ended("after")
        rig.ended("c")
        rig.started("c", "after")
        rig.advance(.seconds(1))
        #expect(rig.node("c").generation == 2)
        #expect(rig.node("c").received == Array(repeating: 1, count: 20))
        self.checkEdges(rig)
    }

    @Test("twenty members that fail within the settle window cause one restart")
    func fail() throws {
        var rig = try MachineRig(self.members(20) + [declare("c", collects: ["g"])])
        for member in self.members(20) { rig.started(member.name) }
        rig.started("c")
        _ = rig.take()
        rig.failed("m0")
        #expect(rig.take() == ["retract m0", "retract c", "stop c"])
        rig.ended("c")
        for index in 1..<20 {
            rig.advance(.milliseconds(2))
            rig.failed("m\(index)")
        }
        #expect(!rig.take().contains("start c"))
        rig.advance(.milliseconds(50))
        #expect(rig.take().contains("start c"))
        rig.started("c")
        #expect(rig.node("c").generation == 2)
        #expect(rig.node("c").received == Array(repeating: 0, count: 20))
    }

    @Test("a new member restarts its user, and an uninstalled member stops after its user")
    func dynamic() throws {
        var rig = try MachineRig(self.members(2) + [declare("c", collects: ["g"])])
        rig.started("m0", "m1")
        rig.started("c")
        try rig.install([declare("m2", joins: ["g"])])
        rig.started("m2")
        _ = rig.take()
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["retract c", "stop c"])
        rig.ended("c")
        rig.started("c")
        #expect(rig.node("c").received == [1, 1, 1])
        _ = rig.take()

        try rig.update(removing: ["m0"])
        #expect(rig.take() == ["retract c", "stop c"])
        rig.ended("c")
        #expect(rig.take() == ["retract m0", "stop m0"])
        rig.ended("m0")
        #expect(rig.take() == [])
        #expect(self.names(of: rig, "c") == ["m1", "m2"])
        self.checkEdges(rig)
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["start c"])
        #expect(rig.node("c").received == [1, 1])
    }

    @Test("uninstalling a member that is not in use does not affect the user")
    func leavesUnused() throws {
        var rig = try MachineRig(self.members(3) + [declare("c", collects: ["g"])])
        rig.failed("m0")
        rig.started("m1", "m2")
        rig.started("c")
        _ = rig.take()
        try rig.update(removing: ["m0"])
        #expect(rig.take() == [])
        #expect(rig.node("c").received == [1, 1])
        self.checkEdges(rig)
        rig.send(.request(.bounce, rig.id("m2")))
        #expect(rig.take() == ["retract c", "stop c"])
    }

    @Test("a member that is removed while in use can be installed again before its user has ended")
    func comesBack() throws {
        var rig = try MachineRig(self.members(2) + [declare("c", collects: ["g"])])
        rig.started("m0", "m1")
        rig.started("c")
        try rig.update(removing: ["m0"])
        rig.ended("m0")
        #expect(self.names(of: rig, "c") == ["m0", "m1"])
        try rig.install([declare("m0", joins: ["g"])])
        self.checkEdges(rig)
        rig.ended("c")
        rig.started("m0")
        rig.advance(.milliseconds(50))
        rig.started("c")
        #expect(self.names(of: rig, "c") == ["m0", "m1"])
        #expect(rig.node("c").received.sorted() == [1, 2])
        self.checkEdges(rig)

        try rig.update(removing: ["m0"])
        rig.ended("m0")
        try rig.install([declare("m0")])
        rig.ended("c")
        #expect(self.names(of: rig, "c") == ["m1"])
        self.checkEdges(rig)
    }

    @Test("a manifold can need two groups with common members")
    func twoGroups() throws {
        var rig = try MachineRig([
            declare("x", joins: ["g", "h"]), declare("y", joins: ["g"]), declare("z", joins: ["h"]),
            declare("c", needs: ["r"], collects: ["h", "g"]), declare("r"), declare("d", collects: ["h"]),
        ])
        rig.started("x", "y", "z", "r")
        #expect(self.names(of: rig, "c") == ["r", "x", "x", "y", "z"])
        try rig.update(removing: ["x"])
        rig.ended("c", "d")
        rig.ended("x")
        self.checkEdges(rig)
        #expect(self.names(of: rig, "c") == ["r", "y", "z"])
        #expect(self.names(of: rig, "d") == ["z"])
        try rig.update(removing: ["c"])
        try rig.install([declare("x", joins: ["g", "h"])])
        rig.started("x")
        self.checkEdges(rig)
        #expect(rig.machine.ids["c"] == nil, "its name was released")
        try rig.install([declare("c", needs: ["r"], collects: ["h", "g"])])
        #expect(self.names(of: rig, "c") == ["r", "x", "x", "y", "z"])
        self.checkEdges(rig)
    }

    @Test("a cycle through a group is rejected, in any order of installation")
    func cycle() throws {
        let all = [
            declare("a", collects: ["g"]), declare("b", needs: ["a"]), declare("c", needs: ["b"], joins: ["g"]),
        ]
        for last in all.indices {
            var rig = try MachineRig(all.indices.filter { $0 != last }.map { all[$0] })
            let error = #expect(throws: EngineError.self) { try rig.install([all[last]]) }
            #expect(error?.code == .cycle && error?.manifolds == ["a", "c", "b"])
        }
        #expect(throws: EngineError.self) { _ = try MachineRig([declare("a", collects: ["g"], joins: ["g"])]) }
    }

    @Test("a member or a user with another type than the group is rejected with both source locations")
    func types() throws {
        let member = declare("m", joins: ["g"], groupType: Int.self)
        #expect(
            throws: EngineError.groupMismatch(
                group: "g",
                provided: "()",
                at: "Graph/m.swift:1",
                by: "m",
                needed: "Int",
                neededAt: "Graph/m.swift:1"
            )
        ) { _ = try MachineRig([member]) }

        let user = declare("c", collects: ["g"], groupType: Int.self)
        let mismatch = EngineError.groupMismatch(
            group: "g",
            provided: "Int",
            at: "Graph/c.swift:1",
            by: "c",
            needed: "()",
            neededAt: "Graph/m.swift:1"
        )
        #expect(throws: mismatch) { _ = try MachineRig([declare("m", joins: ["g"]), user]) }
        var rig = try MachineRig([declare("m", joins: ["g"])])
        #expect(throws: mismatch) { try rig.install([user]) }
        #expect(
            mismatch.description == "c (Graph/c.swift:1) uses the group g with the type Int, but its type is () "
                + "(Graph/m.swift:1); declare the group once, and the Resource of each member with the type of the group"
        )
        rig.started("m")
        try rig.update(removing: ["m"])
        rig.ended("m")
        try rig.install([user])
    }

    @Test("reports, explanations and drawings show groups")
    func answers() throws {
        var rig = try MachineRig([
            declare("z", joins: ["g"]), declare("c", needs: ["r"], collects: ["g", "none"]), declare("r"),
            declare("m", joins: ["g"]),
        ])
        rig.started("r", "z")
        let report = rig.report
        #expect(report["c"]?.inputs.map(\.name) == ["r", "m", "z"])
        #expect(report["c"]?.inputs.map(\.group) == [nil, "g", "g"])
        #expect(report["c"]?.inputs.map(\.available) == [true, false, true])
        #expect(report["c"]?.groups == ["g", "none"])
        #expect(report["m"]?.memberOf == ["g"])
        #expect(report["r"]?.groups == nil)
        #expect(rig.machine.explain(rig.id("c"), now: rig.now).because.map(\.name) == ["m"])
        #expect(rig.graph(.dot).contains("\"m\" -> \"c\" [style=dotted, label=\"group g\"];"))
        #expect(rig.graph(.mermaid).contains("-->|\"group g\"|"))
    }

    @Test("a manifold does not wait for a member that is parked before its first start")
    func parked() throws {
        var rig = try MachineRig([declare("c", collects: ["g"])] + self.members(2))
        rig.started("m0")
        _ = rig.take()
        rig.send(.request(.park, rig.id("m1")))
        #expect(rig.take().sorted() == ["cancel start of m1", "start c", "stop m1"])
        #expect(rig.node("c").received == [1, 0])
        self.checkEdges(rig)
    }

    @Test("a manifold stops waiting for a member that is parked or uninstalled")
    func waitingMember() throws {
        let member = declare("m1", needs: ["x"], joins: ["g"])
        for isParked in [true, false] {
            var rig = try MachineRig([declare("c", collects: ["g"])] + self.members(1) + [member])
            rig.started("m0")
            _ = rig.take()
            if isParked { rig.send(.request(.park, rig.id("m1"))) } else { try rig.update(removing: ["m1"]) }
            #expect(rig.take().contains("start c"))
            self.checkEdges(rig)
        }
    }

    @Test("a manifold does not wait for a member that is uninstalled during its start")
    func uninstalledEarly() throws {
        var rig = try MachineRig([declare("c", collects: ["g"])] + self.members(2))
        rig.started("m0")
        _ = rig.take()
        try rig.update(removing: ["m1"])
        #expect(rig.take().sorted() == ["cancel start of m1", "start c", "stop m1"])
        rig.ended("m1", error: CancellationError())
        #expect(rig.node("c").received == [1])
        self.checkEdges(rig)
    }

    @Test("if an update replaces a member, the user waits for the new one")
    func changed() throws {
        let old = declare("old", needs: ["x"], joins: ["g"])
        var rig = try MachineRig([declare("c", collects: ["g"]), old])
        _ = rig.take()
        try rig.update(removing: ["old"], installing: [declare("new", joins: ["g"])])
        #expect(rig.take() == ["start new"])
        rig.started("new")
        #expect(rig.take() == ["publish new", "start c"])
        self.checkEdges(rig)
    }

    @Test("if an update removes a member, the user no longer waits for it")
    func removed() throws {
        let old = declare("old", needs: ["x"], joins: ["g"])
        var rig = try MachineRig([declare("c", collects: ["g"]), old])
        _ = rig.take()
        try rig.update(removing: ["old"], installing: [])
        #expect(rig.take() == ["start c"])
    }

    @Test("a manifold does not wait for a member that fails during its start")
    func failedEarly() throws {
        var rig = try MachineRig([declare("c", collects: ["g"])] + self.members(2))
        rig.started("m0")
        _ = rig.take()
        rig.send(.fail(rig.id("m1"), MachineFailure(Broken())))
        #expect(rig.take().sorted() == ["cancel start of m1", "start c", "stop m1"])
    }

    @Test("a former member of a group can need the manifold that uses the group")
    func leavesGroup() throws {
        var rig = try MachineRig([declare("c", collects: ["g"]), declare("m", joins: ["g"])])
        rig.started("m", "c")
        try rig.update(removing: ["m"], installing: [declare("m", needs: ["c"])])
        rig.ended("c", "m")
        rig.advance(.milliseconds(50))
        rig.started("c", "m")
        #expect(rig.state("m") == .ready)
        self.checkEdges(rig)
    }
}
