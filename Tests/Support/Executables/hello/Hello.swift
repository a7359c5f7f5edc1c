import DependencyEngine
import EngineAgent
import Foundation

struct Greeter: Worker {
    let name: String

    func run(_ context: WorkerContext) async throws {
        context.logger.info("Hello, \(name)")
        await context.stop.wait()
    }
}

@main struct Hello: Agent {
    struct Settings: AgentSettings { var file = "name.txt" }

    static func graph(_ settings: Setting<Settings>) -> Graph {
        let name = Resource<String>("name")
        Manifold("greeter", needs: name) { name in Greeter(name: name) }
        Manifold.computed(name, needs: settings.file) { file in try String(contentsOfFile: file, encoding: .utf8) }
    }
}
