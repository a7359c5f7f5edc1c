import DependencyEngine
import EngineAgent
import Logging

extension Manifold {
    static func tidier(_ settings: Setting<Configuration.Tidier>) -> Manifold {
        Manifold("tidier", needs: settings, .store) { settings, store in
            Tidier(store: store, interval: .seconds(settings.seconds))
        }
    }
}

/// Regularly deletes duplicate bookmarks.
struct Tidier: Worker {
    let store: BookmarkStore
    let interval: Duration

    // If this throws an error, the engine logs it and restarts the worker after a delay.
    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            while true {
                let removed = try await self.store.removeDuplicates()
                if removed > 0 { context.logger.info("removed \(removed) duplicates") }
                try await context.clock.sleep(for: self.interval)
            }
        }
    }
}
