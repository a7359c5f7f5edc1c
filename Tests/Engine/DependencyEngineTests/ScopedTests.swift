import DependencyEngine
import DependencyEngineTesting
import Testing

@Suite(.timeLimit(.minutes(1))) struct ScopedTests {
    @Test("a scope cleans up after a failed start, and after its dependents without being cancelled")
    func cleansUp() async throws {
        let journal = Journal()
        let scope = Manifold.scoped(.b, needs: .a) { a, provide in
            defer { journal.append("closed, cancelled: \(Task.isCancelled)") }
            if journal.lines.isEmpty { throw Broken() }
            await provide("b of \(a)")
        }
        let user = Manifold("user", needs: .b) { b in Recording(name: b, journal: journal) }
        try await withEngine([.constant(.a, "a"), scope, user]) { engine, clock in
            try await until(engine) { $0["b"]?.lastError == "broken" }
            clock.advance(by: .seconds(2))
            try await engine.ready(["user"])
        }
        #expect(journal.lines == ["closed, cancelled: false", "run b of a", "end b of a", "closed, cancelled: false"])
    }

    @Test("a scope that takes too long to start is cancelled")
    func slowStart() async throws {
        let journal = Journal()
        let scope = Manifold.scoped(.a) { _ in
            journal.append("opened")
            defer { journal.append("closed") }
            try await ManualClock().sleep(for: .seconds(1))
        }
        try await withEngine([scope.starting(within: .seconds(3))]) { engine, clock in
            await journal.wait(for: "opened")
            clock.advance(by: .seconds(3))
            try await until(engine) { $0["a"]?.state == .backingOff }
            #expect(journal.lines == ["opened", "closed"])
        }
    }

    @Test("a scope fails if it ends too early", arguments: [false, true])
    func earlyEnd(provides: Bool) async throws {
        let scope = Manifold.scoped(.a) { provide in
            withUnsafeCurrentTask { $0?.cancel() }
            if provides { await provide("a") }
        }
        try await withEngine([scope]) { engine, _ in
            try await until(engine) { $0["a"]?.lastError?.hasPrefix("its closure returned") == true }
        }
    }
}
