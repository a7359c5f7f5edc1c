import DependencyEngine
import DependencyEngineTesting
import Synchronization
import Testing

@testable import Average

@Test("the plugin offers the average of the last values")
func average() async throws {
    var settings = Plugin.Settings()
    settings.count = 2
    let (clock, calls) = (ManualClock(), Calls())
    let graph = Plugin.graph(Setting(settings)).adding {
        Manifold.constant(Resource<Reader>("fake"), { ["load": calls.next()] }).joining(ResourceGroup<Reader>("inputs"))
    }
    try await withEngine(graph, clock: clock) { engine in
        try await engine.ready("sampler")
        try await clock.pass(.milliseconds(2_500))
        #expect(try await engine.value(of: Resource<Reader>("averages"))() == ["load": 2.5])
    }
}

private final class Calls: Sendable {
    private let count = Atomic(0)

    func next() -> Double { Double(self.count.add(1, ordering: .relaxed).newValue) }
}
