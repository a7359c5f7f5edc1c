// contextual closure type '@Sendable (Database, Cache) async throws -> Poller' expects 2 arguments, but 1 was used in
// closure body

import DependencyEngine

let oneArgumentTooFewInService = Manifold.service("poller", needs: .database, .cache) { database in
    Poller(database: database)
}
