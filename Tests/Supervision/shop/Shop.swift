import DependencyEngine
import EngineAgent
import Logging

/// The agent that `AgentTests` runs.
@main struct Shop: Agent {
    struct Settings: AgentSettings {
        var greeting = "hello"
        var savingSeconds = 0
        var canSave = true
    }

    static func graph(_ settings: Setting<Settings>) -> Graph {
        Manifold("database") {
            ClosureWorker { context in
                await context.stop.wait()
                try await context.clock.sleep(for: .seconds(settings.current.savingSeconds))
                guard settings.current.canSave else { throw ConfigurationError("the disk is full") }
                context.logger.info("saved")
            }
        }
        Manifold.nested("tenants", passing: Resource<Void>("database")) { _ in
            Manifold("web", needs: settings.greeting) { greeting in
                Logger.current.info("greeting with \(greeting)")
                return ClosureWorker { await $0.stop.wait() }
            }
        }
    }
}
