import DependencyEngine
import EnginePlugins
import Logging

/// Each plugin declares a type with this name.
enum Plugin: EnginePlugin {
    static func graph(_ context: PluginContext) -> Graph {
        Manifold("greeter") { Greeter(logger: context.logger) }
    }
}

struct Greeter: Worker {
    let logger: Logger

    func run(_ context: WorkerContext) async throws {
        self.logger.info("hello")
        await context.stop.wait()
    }
}

/// Installs the manifolds of the program and of its plugins.
func installEverything(in engine: Engine, logger: Logger) async throws {
    let loader = PluginLoader(host: try .current(), logger: logger)
    let outcome = try loader.load(PluginDirectory(path: "/usr/lib/application/plugins"), beside: application)
    try await engine.install(application)
    let notInstalled = await engine.install(outcome.plugins)
    for rejection in outcome.rejections + notInstalled { logger.error("\(rejection)") }
}
