import DependencyEngine
import DependencyEngineTesting
import Testing

extension ResourceGroup where Value == String {
    static var words: Self { .init("words") }
}

@Suite(.timeLimit(.minutes(1))) struct GroupTests {
    private func word(_ name: String, _ journal: Journal) -> Manifold {
        Manifold(Resource<String>(name)) {
            Recording(name: name, journal: journal)
        } provides: {
            $0.name.uppercased()
        }
        .joining(.words)
    }

    private func reader(_ journal: Journal) -> Manifold {
        Manifold("reader", needs: .all(of: .words)) { words in
            journal.append("reads \(words.joined(separator: " "))")
            return Recording(name: "reader", journal: journal)
        }
    }

    @Test("a manifold that needs a group receives the outputs of the current members, ordered by name")
    func life() async throws {
        let journal = Journal()
        try await withManualEngine([self.reader(journal)]) { engine, clock in
            await journal.wait(for: "reads ")
            try await engine.install(["d", "b", "c", "a"].map { self.word($0, journal) })
            try await engine.ready(["a", "b", "c", "d"])
            clock.advance(by: .milliseconds(50))
            await journal.wait(for: "reads A B C D")
            try await engine.uninstall("b")
            await journal.wait(for: "end b")
            try await until(engine) { $0["b"] == nil }
            clock.advance(by: .milliseconds(50))
            await journal.wait(for: "reads A C D")
            try await engine.ready(["reader"])
            #expect(await engine.report()["reader"]?.generation == 3)
        }
    }

    @Test("a member with another type than its group is rejected, and the error contains the line")
    func mismatch() async throws {
        let engine = Engine()
        let line: UInt = #line + 5
        let member = Manifold(Resource<Int>("number")) {
            IdleWorker()
        } provides: { _ in
            1
        }.joining(.words)
        let error = await #expect(throws: EngineError.self) { try await engine.install([member]) }
        let text = error?.description ?? ""
        #expect(text.hasPrefix("number (DependencyEngineTests/GroupTests.swift:"))
        #expect(text.contains("uses the group words with the type Int, but its type is String"))
        #expect(text.contains("GroupTests.swift:\(line)"))
    }

    @Test("several resources of one type can be combined in one required input")
    func allOf() async throws {
        let journal = Journal()
        let chain = recordingChain(journal)
        let all = Manifold("all", needs: .all(of: .c, .a, .b), .all(of: [Resource<String>("a")])) { words, one in
            journal.append("all \(words.joined(separator: " ")), \(one)")
            return Recording(name: "all", journal: journal)
        }
        #expect(all.edges.map(\.name) == ["c", "a", "b", "a"])
        #expect(all.edges.allSatisfy { $0.kind == .required })
        try await withManualEngine([all] + chain) { engine, _ in
            await journal.wait(for: "all c a b, [\"a\"]")
            try await engine.park("a")
            try await until(engine) { $0["all"]?.state == .waiting }
        }
    }
}
