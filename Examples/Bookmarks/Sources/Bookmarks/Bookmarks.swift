import DependencyEngine
import EngineAgent

/// Each manifold receives one part of the settings, so a reload restarts only those whose part has changed.
@main struct Bookmarks: Agent {
    static func graph(_ settings: Setting<Configuration>) -> Graph {
        Manifold.tenants(settings)
        Manifold.http(settings.http)
    }
}
