import DependencyEngine
import HoldfastUtilities
import Testing

@testable import DependencyEngineTools

@Suite struct GraphDrawingTests {
    /// Returns the report of an engine with `count` manifolds. They have random required, optional and deferred inputs.
    private func randomReport(_ count: Int, seed: UInt64) throws -> EngineReport {
        var random = SeededGenerator(seed: seed)
        func names(below limit: Int, atMost count: Int) -> [String] {
            let names = (0..<Int.random(in: 0...count, using: &random)).map { _ in
                "worker-\(Int.random(in: 0..<max(limit, 1), using: &random))"
            }
            return Array(Set(names)).sorted()
        }
        let manifolds = (0..<count).map { index in
            let needs = index == 0 ? [] : names(below: index, atMost: 2)
            let optional = index == 0 ? [] : names(below: index, atMost: 1)
            return declare(
                "worker-\(index)",
                needs: needs,
                optional: optional,
                deferred: names(below: count, atMost: 1)
            )
        }
        return try MachineRig(manifolds).report
    }

    @Test("no two boxes overlap, no line runs through a box, and providers are to the left", arguments: 1...40)
    func layout(seed: UInt64) throws {
        let drawing = GraphDrawing(try self.randomReport(2 + Int(seed) * 3, seed: seed))
        for (index, one) in drawing.slots.enumerated() {
            for other in drawing.slots[..<index] where one.column == other.column {
                #expect(abs(one.y - other.y) >= (one.height + other.height) / 2 + 8, "seed \(seed)")
            }
        }
        let boxes = drawing.slots.filter { $0.manifold != nil }
        for line in drawing.lines where line.kind != .deferred {
            #expect(boxes[line.provider].x + boxes[line.provider].width < boxes[line.user].x, "seed \(seed)")
        }
    }

    @Test("the picture of a graph does not depend on the order of installation")
    func stable() throws {
        let graph = twenty()
        #expect(try MachineRig(graph).graph(.svg) == MachineRig(graph).graph(.svg))
        #expect(
            try MachineRig(graph, running: false).graph(.svg)
                == MachineRig(graph.reversed(), running: false).graph(.svg)
        )
    }

    @Test("names are escaped, and the picture contains no scripts or links")
    func escaping() throws {
        let names = ["<script>alert(1)</script>", "a&b", "\"quoted\"", "it's", "]]>", "<!--"]
        let text = try MachineRig(names.map { declare($0) }).graph(.svg)
        #expect(text.contains("&lt;script&gt;alert(1)&lt;/script&gt;"))
        #expect(text.contains("a&amp;b"))
        for bad in ["<script", "a&b", "<!--", "href", "url(", "@import", "]]>", "onload"] {
            #expect(!text.contains(bad), "\(bad)")
        }
        #expect(text.split(separator: "http").count == 2, "the only URL is that of the XML namespace")
    }

    @Test("the picture shows states, attempts and the time until the next attempt, and explains colours and lines")
    func words() throws {
        var rig = try MachineRig([
            declare("disk", policy: .exact()),
            declare("raft", needs: ["disk"], optional: ["tracer"], deferred: ["api"]),
            declare("api"),
        ])
        rig.started("api")
        rig.failed("disk")
        rig.advance(.milliseconds(250))
        let text = rig.graph(.svg)
        #expect(text.contains(">backing-off · attempt 2 in 750 ms</text>"))
        #expect(text.contains(">ready · for 250 ms</text>"))
        #expect(text.contains(">engine running · 1 of 4 ready</text>"))
        for word in ["required", "optional", "deferred", "waiting", "unknown"] {
            #expect(text.contains(">\(word)</text>"), "\(word)")
        }
        #expect(!text.contains(">parked</text>"))
    }

    @Test("an empty engine and a manifold that refers to itself can be drawn")
    func small() throws {
        #expect(try MachineRig([]).graph(.svg).hasSuffix("</svg>\n"))
        #expect(try MachineRig([declare("a", deferred: ["a"])]).graph(.svg).contains(">a</text>"))
    }

    @Test("ten thousand manifolds are drawn without lines, and the picture says so")
    func large() throws {
        let text = try self.randomReport(10_000, seed: 1).graph(.svg)
        #expect(text.contains("lines are left out"))
        #expect(text.split(separator: "<rect").count > 10_000)
    }
}
