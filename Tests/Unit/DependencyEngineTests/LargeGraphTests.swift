import DependencyEngine
import DependencyEngineTools
import HoldfastUtilities
import Testing

/// Uses 30 layers of 10 manifolds. Each one needs `root` and the whole previous layer.
@Suite struct LargeGraphTests {
    private let layers = (0..<30).map { layer in (0..<10).map { "m\(layer)-\($0)" } }

    private func rig() throws -> MachineRig {
        let manifolds = zip(self.layers, [[]] + self.layers).flatMap { layer, previous in
            layer.map { declare($0, needs: previous + ["root"]) }
        }
        return try MachineRig(manifolds + [declare("root", policy: .exact()), declare("unrelated")])
    }

    @Test("an explanation gives the root cause once and first")
    func why() throws {
        var rig = try self.rig()
        rig.failed("root")
        let lines = rig.machine.explain(rig.id("m29-0"), now: rig.now).text.split(separator: "\n")
        #expect(lines.count == 3 && lines[0] == "root: backing-off: attempt 2 in 1000 ms, last error: broken")
    }

    @Test("the text of an impact is a summary")
    func impact() throws {
        var rig = try self.rig()
        for name in ["root"] + self.layers.joined() { rig.started(name) }
        let text = rig.impact(of: "root").text
        #expect(text.hasPrefix("a bounce of root stops 301") && text.count < 2_000)
    }

    @Test("a picture can leave out implied edges and unrelated workers")
    func filters() throws {
        let report = try self.rig().report
        #expect(report.withoutImpliedEdges()["m1-0"]?.inputs.map(\.name) == self.layers[0])
        #expect(try report.focusing(on: "m1-0").manifolds.count == 292)
    }

    @Test("exactly the inputs that other inputs imply are left out", arguments: 0..<20 as Range<UInt64>)
    func impliedEdges(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let needs = (0..<30).map { user in (0..<user).filter { _ in Int.random(in: 0..<8, using: &random) == 0 } }
        var indirect: [Set<Int>] = []
        for direct in needs { indirect.append(Set(direct.flatMap { needs[$0] + indirect[$0] })) }
        let rig = try MachineRig(needs.enumerated().map { declare("w\($0)", needs: $1.map { "w\($0)" }) })
        let reduced = rig.report.withoutImpliedEdges()
        for (user, direct) in needs.enumerated() {
            let expected = direct.filter { !indirect[user].contains($0) }.map { "w\($0)" }
            #expect(reduced["w\(user)"]?.inputs.map(\.name) == expected)
        }
    }
}
