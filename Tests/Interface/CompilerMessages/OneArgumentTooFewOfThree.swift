// contextual closure type '@Sendable (Database, Cache, Settings) async throws -> Server' expects 3 arguments, but 2
// were used in closure body

import DependencyEngine

let oneArgumentTooFewOfThree = Manifold(.server, needs: .database, .cache, .settings) { database, cache in
    Server(database: database, cache: cache)
} provides: { server in
    server
}
