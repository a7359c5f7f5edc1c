public import DependencyEngine
import Logging

/// Adds a worker that logs a greeting, and restarts when its settings change.
public enum Plugin: EnginePlugin {
    /// In the agent's file: `"plugins": {"Greeter": {"name": "Ada"}}`.
    public struct Settings: AgentSettings {
        var name = "world"

        /// Creates the defaults.
        public init() {}
    }

    /// Declares the workers.
    public static func graph(_ settings: Setting<Settings>) -> Graph {
        // All plugins share the agent's names, so the workers that only this plugin uses have a prefix.
        Graph(prefix: "greeter") {
            Manifold("greeting", needs: settings.name) { name in
                ClosureWorker { context in
                    context.logger.info("Hello, \(name)")
                    await context.stop.wait()
                }
            }
        }
    }
}
