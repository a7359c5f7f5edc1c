// contextual closure type '@Sendable (Database, Cache) async throws -> Server' expects 2 arguments, but 1 was used in
// closure body

import DependencyEngine

let oneArgumentTooFew = Manifold("server", needs: .database, .cache) { database in
    try await database.migrate()
    return Server(database: database, cache: Cache())
}
