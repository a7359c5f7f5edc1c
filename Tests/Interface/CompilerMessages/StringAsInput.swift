// initializer 'init(_:needs:start:ready:fileID:line:)' requires that 'String' conform to 'Input'

import DependencyEngine

let stringAsInput = Manifold("server", needs: "database") { database in Server(database: database, cache: Cache()) }
