// 'init(_:needs:_:start:provides:)' is unavailable: write the closure's arguments in the same order as the inputs in
// `needs:`

import DependencyEngine

let wrongOrder = Manifold(.server, needs: .cache, .database) { database, cache in
    Server(database: database, cache: cache)
} provides: { server in
    server
}
