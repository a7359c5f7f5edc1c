import DependencyEngine
import EngineAgent
import GRDB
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
                do {
                    let removed = try await self.store.removeDuplicates()
                    if removed > 0 { context.logger.info("removed \(removed) duplicates") }
                    context.degraded(nil)
                } catch DatabaseError.SQLITE_BUSY {
                    // A restart would not help, and the next round may succeed.
                    context.degraded("duplicates remain, because another program has locked the database")
                }
                try await context.clock.sleep(for: self.interval)
            }
        }
    }
}
