import DependencyEngine
import Logging

/// A plugin that has a worker only if it has a password.
enum Queue: EnginePlugin {
    struct Settings: AgentSettings {
        var password: Secret?
        var traps = false
    }

    static func graph(_ settings: Setting<Settings>) -> Graph {
        if settings.current.password != nil {
            Manifold("consumer", needs: settings) { settings in
                precondition(!settings.traps)
                Logger.current.info("the password has \(settings.password?.value.count ?? 0) letters")
                return ClosureWorker { await $0.stop.wait() }
            }
        }
    }
}
