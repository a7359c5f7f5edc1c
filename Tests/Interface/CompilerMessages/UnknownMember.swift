// value of type 'Database' has no member 'primary'

import DependencyEngine

let unknownMember = Manifold("server", needs: .database, .cache) { database, cache in
    Server(database: database.primary, cache: cache)
}
