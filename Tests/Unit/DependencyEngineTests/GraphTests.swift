import DependencyEngine
import DependencyEngineTesting
import Testing

private func named(_ name: String) -> Manifold {
    Manifold(name) { ClosureWorker { await $0.stop.wait() } }
}

/// Creates a manifold that writes the value of its input to `journal`.
private func noting(_ journal: Journal, _ resource: Resource<String>, needs input: Resource<String>) -> Manifold {
    Manifold(resource, needs: input) { value in
        journal.append("\(resource.name) got \(value)")
        return Recording(name: resource.name, journal: journal)
    } provides: {
        $0.name
    }
}

@Suite(.timeLimit(.minutes(1))) struct GraphTests {
    @Test(
        "a graph can be built from manifolds, arrays and graphs, with if, else and for",
        arguments: [true, false]
    )
    func building(isLarge: Bool) {
        let part = Graph { named("part") }
        let graph = Graph {
            named("first")
            [named("second"), named("third")]
            part
            if isLarge { named("large") }
            if isLarge {
                named("either")
            } else {
                named("or")
            }
            for index in 0..<2 { named("loop-\(index)") }
        }
        let expected =
            ["first", "second", "third", "part"] + (isLarge ? ["large", "either"] : ["or"]) + ["loop-0", "loop-1"]
        #expect(graph.names == expected)
    }

    @Test("manifolds can be added, replaced and removed, and keep their source location")
    func value() throws {
        let graph = Graph {
            named("x")
            named("y")
        }
        let grown = graph.adding { named("z") }
        #expect(grown.names == ["x", "y", "z"])
        #expect(graph.names == ["x", "y"])
        #expect(grown.manifolds.allSatisfy { $0.site == graph.manifolds[0].site })
        let replaced = try graph.replacing(.constant(Resource<Int>("y"), 1, fileID: "Other/File.swift", line: 7))
        #expect(replaced.manifolds.map(\.site) == [graph.manifolds[0].site, "Other/File.swift:7"])
    }

    @Test("replacing an unknown name throws an error with the existing names")
    func misspelt() {
        let graph = Graph {
            named("database")
            named("cache")
        }
        let expected = EngineError.unknownManifold("databose", among: ["cache", "database"])
        #expect(throws: expected) { try graph.replacing(Resource<Int>("databose"), with: 1) }
        #expect(throws: expected) { try graph.replacing(named("databose")) }
        #expect("\(expected)" == "no manifold of this graph is called databose; it has cache, database")
        #expect("\(EngineError.unknownManifold("a", among: []))".hasSuffix("it has none"))
    }

    @Test("a resource of a graph can be replaced with a value")
    func replaced() async throws {
        let journal = Journal()
        let graph = Graph {
            recordingChain(journal)[0]
            noting(journal, .b, needs: .a)
        }
        let tested = try graph.replacing(.a, with: "a fake")
        try await withManualEngine(tested.manifolds) { engine, _ in
            try await engine.ready(.a, .b)
            #expect(journal.lines.first == "b got a fake")
            #expect(
                await engine.report()["a"]?.declaredAt?.hasPrefix("DependencyEngineTests/GraphTests.swift:") == true
            )
            #expect(await engine.report()["a"]?.state == .ready)
        }
        #expect(journal.count("run a") == 0)
    }

    @Test("replacing a resource with a value of another type is rejected when the graph is installed")
    func wrongType() async throws {
        let graph = try Graph(recordingChain(Journal())).replacing(Resource<Int>("a"), with: 1)
        let engine = Engine(clock: ManualClock())
        await #expect(throws: EngineError.typeMismatch(name: "a", provided: "Int", needed: "String", by: "b")) {
            try await engine.install(graph)
        }
    }

    @Test("an engine can be created with a graph, and more can be installed while it runs")
    func inEngine() async throws {
        let journal = Journal()
        let engine = try await Engine(clock: ManualClock()) { Manifold.constant(.a, "one") }
        let run = Task { try await engine.run() }
        try await engine.ready(.a)
        try await engine.install([noting(journal, .b, needs: .a)])
        try await engine.install(Graph { noting(journal, .c, needs: .b) })
        try await engine.ready(.a, .b, .c)
        #expect(journal.count("b got one") == 1)
        engine.shutdown()
        try await run.value
        await #expect(throws: EngineError.self) {
            try await Engine {
                named("x")
                named("x")
            }
        }
    }

    @Test("waiting for resources ends with the engine")
    func readyEnds() async throws {
        let engine = try await Engine(clock: ManualClock()) {
            Manifold.constant(.a, "one")
            noting(Journal(), .b, needs: .a).readiness(.signalled)
        }
        let run = Task { try await engine.run() }
        try await engine.ready(.a)
        let waiting = Task { try await engine.ready(.a, .b) }
        engine.shutdown()
        try await run.value
        await #expect(throws: EngineError.self) { try await waiting.value }
    }
}

@Suite(.timeLimit(.minutes(1))) struct UpdateTests {
    @Test("a running engine changes its graph in one step, and the other manifolds receive the new output")
    func update() async throws {
        let journal = Journal()
        let graph = Graph {
            Manifold.constant(.a, "old")
            noting(journal, .b, needs: .a)
            noting(journal, .c, needs: .b)
        }
        try await withManualEngine { engine, _ in
            _ = try await engine.runner.reload(graph) {}
            try await engine.ready(.a, .b, .c)
            _ = try await engine.runner.reload([.constant(.a, "new"), graph.manifolds[1]]) {}
            try await engine.runner.settled()
            #expect(await engine.report().manifolds.map(\.name) == ["a", "b"])
            try await engine.ready(.a, .b)
            #expect(journal.lines.filter { $0.contains("got") } == ["b got old", "c got b", "b got new"])
            let endings = journal.lines.filter { $0.hasPrefix("end") }
            #expect(endings == ["end c", "end b"])
        }
    }

    @Test("a rejected change has no effect on a running engine")
    func refused() async throws {
        try await withManualEngine(recordingChain(Journal())) { engine, _ in
            try await engine.ready(.a, .b, .c)
            await #expect(throws: EngineError.self) {
                try await engine.install([.constant(Resource("d"), 1), .constant(.a, "new")])
            }
            #expect(await engine.report().manifolds.allSatisfy { $0.generation == 1 && $0.state == .ready })
        }
    }
}
