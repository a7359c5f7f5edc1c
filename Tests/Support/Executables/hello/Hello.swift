import DependencyEngine
import EngineAgent
import Foundation

let person: Resource<String> = .init("name")

struct Greeter: Worker {
    let name: String

    func run(_ context: WorkerContext) async throws {
        context.logger.info("Hello, \(name)")
        await context.stop.wait()
    }
}

enum Greeting: EnginePlugin {
    static func graph(_: Setting<NoSettings>) -> Graph {
        Manifold("greeter", needs: person) { name in Greeter(name: name) }
    }
}

@main struct Hello: Agent {
    struct Settings: AgentSettings { var file = "name.txt" }

    static let plugins: [LinkedPlugin] = [LinkedPlugin("Greeting", Greeting.self)]

    static func graph(_ settings: Setting<Settings>) -> Graph {
        Manifold.computed(person, needs: settings.file) { file in try String(contentsOfFile: file, encoding: .utf8) }
    }
}
