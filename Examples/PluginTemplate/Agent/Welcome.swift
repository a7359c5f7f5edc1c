import DependencyEngine
import EngineAgent
import Greeter

@main struct Welcome: Agent {
    static let plugins = [LinkedPlugin("Greeter", Greeter.Plugin.self)]

    static func graph(_ settings: Setting<NoSettings>) -> Graph {}
}
