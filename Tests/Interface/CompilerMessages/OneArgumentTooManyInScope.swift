// contextual closure type '@Sendable (Database, Provide<Cache>) async throws -> Void' expects 2 arguments, but 3 were
// used in closure body

import DependencyEngine

let oneArgumentTooManyInScope = Manifold.scoped(.cache, needs: .database) { _, _, provide in await provide(Cache()) }
