import DependencyEngine
import Logging

extension Manifold {
    /// Regularly deletes duplicate bookmarks. While another program locks the database, this worker is degraded.
    static func tidier(_ settings: Setting<Configuration.Tidier>) -> Manifold {
        .periodic("tidier", every: settings.interval, needs: .store) { store in
            let removed = try await store.removeDuplicates()
            if removed > 0 { Logger.current.info("removed \(removed) duplicates") }
        }
    }
}
