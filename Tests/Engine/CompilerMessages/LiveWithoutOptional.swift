// 'live' is unavailable: write .optional.live

import DependencyEngine

let liveWithoutOptional = Manifold("poller", needs: .database.live) { _ in ClosureWorker { _ in } }
