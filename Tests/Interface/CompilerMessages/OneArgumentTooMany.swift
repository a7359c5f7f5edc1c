// contextual closure type '@Sendable (Database) async throws -> Server' expects 1 argument, but 2 were used in closure
// body

import DependencyEngine

let oneArgumentTooMany = Manifold(.server, needs: .database) { database, cache in
    Server(database: database, cache: cache)
} provides: { server in
    server
}
