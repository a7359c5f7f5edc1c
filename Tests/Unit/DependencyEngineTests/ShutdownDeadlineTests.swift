import DependencyEngineTesting
import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(5))) struct ShutdownDeadlineTests {
    private let clock = ManualClock()
    private let journal = Journal()

    /// A worker that needs `seconds` to stop. A deaf one ignores its cancellation.
    private func slow(_ name: String, needs: [String] = [], seconds: Int, isDeaf: Bool = false) -> Manifold {
        Manifold(Resource<UInt64>(name), needs: .all(of: needs.map { Resource<UInt64>($0) })) { _ in
            ClosureWorker { context in
                await context.stop.wait()
                let begin = self.clock.now.offset.inSeconds
                let work = Task { try await self.clock.sleep(for: .seconds(seconds)) }
                if isDeaf { try await work.value } else { try await work.valueForwardingCancellation }
                self.journal.append("\(name) from \(begin)")
            }
        } provides: { _ in
            0
        }
        .stopping(graceful: .seconds(60), cancelled: .seconds(60))
    }

    /// Shuts the graph down within 25 s.
    private func shutDown(_ graph: Graph) async throws {
        let configuration = EngineConfiguration(shutdownDeadline: .seconds(25), seed: 1)
        await #expect(throws: EngineError.self) {
            try await withEngine(graph, clock: self.clock, configuration: configuration) { engine in
                try await engine.ready(graph.names)
                engine.shutdown()
                try await self.clock.pass(seconds: 25)
                #expect(await engine.state == .stopped)
            }
        }
    }

    @Test("slow workers are cancelled in order, so that the rest stops cleanly and the lease is released")
    func chain() async throws {
        try await self.shutDown([
            TestLease(self.journal).manifold(), self.slow("exporter", seconds: 3).outermost(),
            self.slow("a", needs: ["leader"], seconds: 1), self.slow("b", needs: ["a"], seconds: 10),
            self.slow("c", needs: ["b"], seconds: 10), self.slow("d", needs: ["c"], seconds: 10),
        ])
        #expect(self.journal.lines == ["d from 0.0", "a from 17.5", "released 1", "exporter from 18.5"])
    }

    @Test(
        "only a lease whose covered work has ended is released, and the exporter gets its time",
        arguments: [false, true]
    )
    func deaf(isCovered: Bool) async throws {
        try await self.shutDown([
            TestLease(self.journal, timeAfterCancellation: nil).manifold(),
            self.slow("exporter", seconds: 4).outermost(),
            self.slow("deaf", needs: isCovered ? ["leader"] : [], seconds: 999, isDeaf: true),
        ])
        #expect(self.journal.lines == [isCovered ? "expires 1" : "released 1", "exporter from 17.5"])
        self.clock.advance(by: .seconds(999))
    }

    @Test("the deadline must be above zero")
    func limit() {
        #expect(EngineConfiguration(shutdownDeadline: .zero).problem != nil)
        #expect(EngineConfiguration(shutdownDeadline: .nanoseconds(1)).problem == nil)
    }
}
