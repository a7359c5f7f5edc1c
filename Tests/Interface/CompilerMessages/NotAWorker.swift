// 'init(_:needs:start:)' is unavailable: `start:` must return a Worker; for other results use .service, .job or
// .computed, and add `-> ClosureWorker` if it only throws

import DependencyEngine

let notAWorker = Manifold("migration", needs: .database) { database in try await database.migrate() }
