// contextual closure type '@Sendable (Database, Settings) async throws -> Cache' expects 2 arguments, but 1 was used in
// closure body

import DependencyEngine

let unusedArgumentTooFew = Manifold("cache", needs: .database, .settings) { _ in Cache() }
