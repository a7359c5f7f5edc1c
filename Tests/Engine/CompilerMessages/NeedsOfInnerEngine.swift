// 'nested(_:needs:graph:)' is unavailable: use `passing:` instead of `needs:`

import DependencyEngine

let needsOfInnerEngine = Manifold.nested("tenant", needs: .database) { database in
    Manifold("server") { Server(database: database, cache: Cache()) }
}
