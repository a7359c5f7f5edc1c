// contextual type for closure argument list expects 1 argument, which cannot be implicitly ignored

import DependencyEngine

let noArgument = Manifold("server", needs: .database) { Server(database: Database(), cache: Cache()) }
