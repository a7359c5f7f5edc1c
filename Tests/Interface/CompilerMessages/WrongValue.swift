// cannot convert value of type 'Server' to closure result type 'Settings'

import DependencyEngine

let wrongValue = Manifold(.settings, needs: .database) { database in
    Server(database: database, cache: Cache())
} provides: { server in
    server
}
