// 'service(_:needs:start:ready:)' is unavailable: add `provides:`, a closure that returns the value, or use a String as
// the name

import DependencyEngine

let missingProvidesOfService = Manifold.service(.poller, needs: .database) { database in Poller(database: database) }
