// contextual closure type '@Sendable (Database, Cache) throws -> Graph' expects 2 arguments, but 1 was used in closure
// body

import DependencyEngine

let oneArgumentTooFewInNested = Manifold.nested("tenant", passing: .database, .cache) { database in
    Manifold("server") { Server(database: database, cache: Cache()) }
}
