// 'init(_:needs:start:)' is unavailable: list the inputs without brackets, as in `needs: .database, .cache`

import DependencyEngine

let arrayOfInputs = Manifold("server", needs: [.database, .cache]) { database, cache in
    Server(database: database, cache: cache)
}
