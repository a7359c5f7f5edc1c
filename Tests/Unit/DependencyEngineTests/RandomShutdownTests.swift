import DependencyEngineTesting
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// A random graph of real workers, with all kinds of inputs, cycles and workers that fail during their stop.
private struct RandomGraph {
    struct Edge {
        let user: Int
        let provider: Int
        /// Whether the input is declared as `deferred` or with `after`. A worker gets a handle for such an input, and
        /// not the provider's value itself.
        let isHandle: Bool
    }

    let journal = Journal()
    var manifolds: [Manifold] = []
    var edges: [Edge] = []
    var failing: Set<String> = []

    init(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let size = Int.random(in: 2...10, using: &random)
        for index in 0..<size {
            var inputs: [InputEdge] = []
            for provider in (0..<size).shuffled(using: &random).prefix(.random(in: 0...2, using: &random)) {
                // Choose the kind of input. If the provider does not have a smaller index, the input could form a
                // cycle. It must then be deferred (kind 0), because only deferred inputs may form cycles.
                let kind = provider < index ? Int.random(in: 0..<5, using: &random) : 0
                inputs.append(
                    InputEdge(
                        name: "\(provider)",
                        kind: kind == 0 ? .deferred : kind == 1 ? .after : kind == 4 ? .required : .optional,
                        valueType: Void.self,
                        isGroup: kind == 2
                    )
                )
                self.edges.append(Edge(user: index, provider: provider, isHandle: kind <= 1))
            }
            self.add("\(index)", inputs, fails: random.nextUnit() < 0.2)
        }
    }

    private mutating func add(_ name: String, _ inputs: [InputEdge], fails: Bool) {
        let model = Manifold(name) { [journal] in
            ClosureWorker { context in
                await context.stop.wait()
                journal.append("stop \(name)")
                for _ in 0..<20 { await Task.yield() }
                journal.append("end \(name)")
                if fails { throw Broken() }
            }
        }
        let manifold = Manifold(
            Resource<Void>(name),
            site: model.site,
            edges: inputs,
            isProbed: false,
            start: { [journal] values in
                for entry in values.entries { journal.append("\(name) receives \(entry.provider)") }
                return try await model.start(values)
            }
        )
        self.manifolds.append(manifold.joining(ResourceGroup<Void>(name)))
        if fails { self.failing.insert(name) }
    }

    /// The manifolds that `user` uses, directly or indirectly.
    func providers(of user: Int) -> Set<Int> {
        var found: Set = [user]
        for _ in self.manifolds { found.formUnion(self.edges.filter { found.contains($0.user) }.map(\.provider)) }
        return found
    }
}

@Suite(.timeLimit(.minutes(5))) struct RandomShutdownTests {
    @Test("in random graphs, each worker ends before its providers stop, except for handles inside a cycle")
    func order() async throws {
        for seed in seeds(count: 200) {
            let graph = RandomGraph(seed: seed)
            var failed: Set<String> = []
            do {
                try await withManualEngine(graph.manifolds) { engine, _ in
                    try await engine.ready(graph.manifolds.map(\.name))
                }
            } catch let error as EngineError where error.code == .failedStops { failed = Set(error.manifolds) }
            #expect(failed == graph.failing, "seed \(seed)")
            func check(_ user: Int, endsBefore provider: Int) throws {
                let end = try #require(graph.journal.lines.firstIndex(of: "end \(user)"))
                #expect(graph.journal.lines[end...].contains("stop \(provider)"), "seed \(seed)")
            }
            // Check the order only for inputs whose value the worker has really received. A worker can start without an
            // optional input, and the order of their ends does not matter then.
            for edge in graph.edges
            where !edge.isHandle && graph.journal.count("\(edge.user) receives \(edge.provider)") > 0 {
                try check(edge.user, endsBefore: edge.provider)
            }
            // If a manifold outside a cycle uses a member of the cycle, it must end before every member of that cycle
            // is asked to stop.
            for edge in graph.edges where !graph.providers(of: edge.provider).contains(edge.user) {
                for member in graph.providers(of: edge.provider)
                where graph.providers(of: member).contains(edge.provider) {
                    try check(edge.user, endsBefore: member)
                }
            }
        }
    }
}
