// cannot convert value of type '@Sendable (Database) -> Server' to expected argument type '@Sendable (Database?) async
// throws -> Server'

import DependencyEngine

let optionalInput = Manifold("poller", needs: .database.optional) { database in
    Server(database: database, cache: Cache())
}
