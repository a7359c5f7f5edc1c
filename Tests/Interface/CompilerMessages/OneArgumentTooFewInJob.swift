// contextual closure type '@Sendable (Database, Cache) async throws -> Void' expects 2 arguments, but 1 was used in
// closure body

import DependencyEngine

let oneArgumentTooFewInJob = Manifold.job("migration", needs: .database, .cache) { database in
    try await database.migrate()
}
