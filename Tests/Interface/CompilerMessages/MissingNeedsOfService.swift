// 'service(_:start:)' is unavailable: add `needs:` with one input for each argument of the closure

import DependencyEngine

let missingNeedsOfService = Manifold.service("poller") { database in Poller(database: database) }
