// contextual closure type '@Sendable (Database, Cache) async throws -> Server' expects 2 arguments, but 1 was used in
// closure body

import DependencyEngine

let oneArgumentTooFewInComputed = Manifold.computed(.server, needs: .database, .cache) { database in
    Server(database: database, cache: Cache())
}
