// 'job(_:needs:work:)' is unavailable: return the value of the resource, or use a String as the name of the job

import DependencyEngine

let jobWithoutValue = Manifold.job(.settings, needs: .database) { database in try await database.migrate() }
