import DependencyEngine
import DependencyEngineTesting
import DependencyEngineTools
import FoundationEssentials
import Logging
import Testing

@Suite(.timeLimit(.minutes(1))) struct InterfaceTests {
    @Test("each call that takes a name also takes a resource")
    func resources() async throws {
        try await withEngine(failing: ["a"]) { engine in
            try await engine.install {
                Manifold.constant(.a, "a")
                Manifold.computed(.b, needs: .a) { $0 }
            }
            try await engine.install { Manifold.constant(.c, "c") }
            try await engine.ready("a", "b")
            #expect(try await engine.impact(.a).stops.joined().map(\.name) == ["b", "a"])
            #expect(try await engine.report().focusing(on: .a).manifolds.map(\.name) == ["a", "b"])
            try await engine.fail(.a, Broken())
            #expect(await engine.report()[.a]?.failureCount == 1)
            try await engine.park(.a)
            try await until(engine) { $0[.a]?.state == .parked }
            #expect(try await engine.why(.b).rootCauses.map(\.name) == ["a"])
            try await engine.resume(.a)
            try await engine.ready(.a, .b)
            try await engine.uninstall(.c)
            #expect(await engine.report()[.c] == nil)
        }
    }

    @Test("an unknown name has the same error code in every call")
    func unknownName() async throws {
        try await withEngine { engine in
            let calls: [() async throws -> Void] = [
                { try await engine.bounce("a") }, { try await engine.park("a") }, { try await engine.resume("a") },
                { try await engine.uninstall("a") }, { try await engine.ready("a") }, { _ = try await engine.why("a") },
                { _ = try await engine.value(of: .a) }, { try await engine.withValue(of: .a) { _ in } },
                { _ = try Graph().replacing(.a, with: "") },
            ]
            for call in calls {
                do {
                    try await call()
                    Issue.record("the call has succeeded")
                } catch EngineError.Code.ended {
                    Issue.record("another code has matched")
                } catch EngineError.Code.unknownManifold {}
            }
        }
    }

    @Test("withEngine refuses to remove a prefix of its graph, as an agent does")
    func mainGraph() async throws {
        try await withEngine(Graph(prefix: "north") { Manifold.constant(.a, "") }) { engine in
            let error = await #expect(throws: EngineError.self) { try await engine.uninstall("north") }
            #expect(error?.code == .nameInUse)
        }
    }

    @Test("the error for an empty part of a prefix names the slash")
    func emptyPart() async throws {
        let error = await #expect(throws: EngineError.self) { try await Engine().update(prefix: "a//b") {} }
        #expect(error?.description.hasSuffix("each slash in a prefix must stand between two names") == true)
    }

    @Test("the user of a group can receive the names of its members")
    func memberNames() async throws {
        let (group, names) = (ResourceGroup<String>("filters"), Resource<[String]>("names"))
        let graph = Graph {
            Manifold.constant(.b, "second").joining(group)
            Manifold.constant(.a, "first").joining(group)
            Manifold.computed(names, needs: .all(of: group).withNames) { $0.map { "\($0.name)=\($0.value)" } }
        }
        try await withEngine(graph) { engine in
            let received = try await engine.value(of: names)
            #expect(received == ["a=first", "b=second"])
        }
    }

    @Test("the JSON of a report uses the names of the Swift interface")
    func keys() async throws {
        let graph = Graph(prefix: "north") {
            Manifold.constant(.a, "")
            Manifold.computed(.b, needs: .a.after) { _ in "" }
        }
        let report = try await Engine { graph }.report()
        let json = try JSONEncoder().encode(report)
        let text = String(decoding: json, as: UTF8.self)
        #expect(text.contains(#""kind":"after""#) && text.contains(#""prefix":"north""#))
        #expect(try JSONDecoder().decode(EngineReport.self, from: json) == report)
    }

    @Test("an error of Foundation appears as a sentence")
    func foundationError() async throws {
        let reader = Manifold.computed(.a) { try String(contentsOfFile: "missing.txt", encoding: .utf8) }
        try await withEngine([reader], failing: ["a"]) { engine in
            try await until(engine) { $0[.a]?.lastError != nil }
            #expect(await engine.report()[.a]?.lastError == "missing.txt: No such file or directory")
        }
    }

    @Test("an engine logs to the current logger by default")
    func currentLogger() async throws {
        let engine = withLogger(Logger(label: "mine")) { _ in Engine() }
        try await engine.install { Manifold.computed(.a) { Logger.current.label } }
        let run = Task { try await engine.run() }
        #expect(try await engine.value(of: .a) == "mine")
        engine.shutdown()
        try await run.value
    }
}
