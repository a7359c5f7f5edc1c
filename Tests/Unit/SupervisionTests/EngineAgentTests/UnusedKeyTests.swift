import DependencyEngine
import DependencyEngineTesting
import FoundationEssentials
import HoldfastUtilities
import Logging
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(5))) struct UnusedKeyTests {
    struct Plan: AgentSettings {
        var limit = 0
        var note = 0
    }

    struct Settings: AgentSettings {
        var isCaptured = false
        var isNeeded = false
        var hasExtra = false
        var attempts = 1
        var installed = 0
        var plans: [String: Plan] = [:]

        func load() throws -> LoadedSettings<Self> {
            try LoadedSettings(SettingsSources(file: Array(JSONEncoder().encode(self))))
        }
    }

    /// Returns the keys about which a reload warns after every setting has changed.
    private func unusedKeys(planCount: Int) async throws -> [String] {
        func plans(_ value: Int) -> [String: Plan] {
            Dictionary(uniqueKeysWithValues: (0..<planCount).map { ("p\($0)", Plan(limit: value, note: value)) })
        }
        return try await withEngine { engine in
            let agent = try await ConfiguredEngine(
                engine,
                settings: Settings(plans: plans(0)).load(),
                stateDirectory: nil,
                plugins: nil,
                logger: Logger(label: "test")
            ) { settings in
                Graph {
                    Manifold.job("tracer", needs: settings.isNeeded) { _ in }
                        .restart(RestartPolicy(budget: settings.current.attempts))
                    if settings.current.hasExtra { Manifold.job("extra") {} }
                    for (name, plan) in settings.current.plans {
                        Manifold.job(name, needs: Setting(plan.limit)) { _ in }
                    }
                    Manifold.job("installer", needs: .engine) { engine in
                        try await engine.install([.job("tenant", needs: settings.installed) { _ in }])
                    }
                }
            }
            try await engine.ready("installer")
            let new = Settings(
                isCaptured: true,
                isNeeded: true,
                hasExtra: true,
                attempts: 2,
                installed: 1,
                plans: plans(1)
            )
            let result = try await agent.reload(new.load())
            #expect(result.failures.isEmpty && !result.summary.contains("isCaptured"))
            return try #require(result.warnings.first?.split(separator: " use ").last).split(separator: ", ").map(
                String.init
            )
        }
    }

    @Test("a reload warns about exactly the keys that reach no declaration, even if others have the same value")
    func few() async throws {
        #expect(try await self.unusedKeys(planCount: 1) == ["isCaptured", "plans.p0.note"])
    }

    @Test("the keys of many elements are examined together", arguments: [13, 14])
    func many(count: Int) async throws {
        let expected = ["isCaptured"] + (0..<count).map { "plans.p\($0).note" }
        #expect(try await self.unusedKeys(planCount: count) == expected.sorted())
    }
}
