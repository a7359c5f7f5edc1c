// 'init(_:start:)' is unavailable: add `needs:` with one input for each argument of the closure

import DependencyEngine

let missingNeeds = Manifold("poller") { database, cache in Server(database: database, cache: cache) }
