import DependencyEngine
import EnginePlugins
import Logging

/// The settings of this plugin in the agent's file: `"plugins": {"Greeter": {"name": "Ada"}}`.
struct Settings: Decodable, Equatable {
    var name: String?
}

/// Adds a worker that logs a greeting, and restarts when its settings change.
enum Plugin: EnginePlugin {
    static func graph(_ context: PluginContext) throws -> Graph {
        let settings = Resource<Settings>("greeting-settings")
        try context.settings(settings)
        Manifold("greeting", needs: settings) { settings in
            ClosureWorker { context in
                context.logger.info("Hello, \(settings.name ?? "world")")
                await context.stop.wait()
            }
        }
    }
}
