import DependencyEngine
import DependencyEngineTesting
import Synchronization
import Testing

/// An index that needs some time to load.
final class SearchIndex: Sendable {
    private let isLoaded = Atomic(false)

    func load() { self.isLoaded.store(true, ordering: .releasing) }

    func check() throws {
        if !self.isLoaded.load(ordering: .acquiring) { throw NotLoaded() }
    }
}

struct NotLoaded: Error, CustomStringConvertible {
    var description: String { "the index is not loaded" }
}

/// A search service, which is ready when its index is loaded.
struct Search: Worker {
    let index: SearchIndex

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

extension Manifold {
    static func search(_ index: SearchIndex) -> Manifold {
        Manifold("search") {
            Search(index: index)
        } ready: { search in
            try search.index.check()
        }
        .readiness(.probed(every: .seconds(1), within: .seconds(300)))
    }
}

@Suite(.timeLimit(.minutes(1))) struct ReadinessRecipe {
    @Test("dependents wait until a probe succeeds, and the explanation shows its error")
    func probe() async throws {
        let index = SearchIndex()
        let page = Manifold("page", needs: Resource<Void>("search")) { _ in Idle() }
        let clock = ManualClock()
        try await withEngine([.search(index), page], clock: clock, failing: ["*"]) { engine in
            try await until(engine) { $0["search"]?.state == .started }
            // The engine sends no event when a probe fails, so the test checks the reason repeatedly.
            while try await engine.why("search").reason == "its probe has not answered yet" {
                try Task.checkCancellation()
                await Task.yield()
            }
            let why = try await engine.why("page").text
            let expected = """
                search: started: its probe fails: the index is not loaded
                └─ affects page
                page: waiting: waits for search
                """
            #expect(why == expected)
            index.load()
            clock.advance(by: .seconds(1))
            try await engine.ready("page")
        }
    }
}
