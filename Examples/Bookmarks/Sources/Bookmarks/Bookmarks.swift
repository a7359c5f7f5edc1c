import DependencyEngine
import EngineAgent
import Foundation

/// Each manifold receives one part of the settings, so a reload restarts only those whose part has changed.
@main struct Bookmarks: Agent {
    /// Kubernetes kills a container 30 s after the request to stop.
    static let engineConfiguration = EngineConfiguration(shutdownDeadline: .seconds(25))

    static func graph(_ settings: Setting<Configuration>) -> Graph {
        Manifold.service("exporter") { UsageExporter() }.outermost()
        Manifold.job(.setup, needs: settings.directory) { directory in
            try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        }
        Manifold.tenants(settings)
        Manifold.http(settings.http)
    }
}
