// 'deferred' is unavailable: collect the group with Manifold.computed, and use this input of the computed resource

import DependencyEngine

let caches = ResourceGroup<Cache>("caches")
let deferredGroup = Manifold("router", needs: .all(of: caches).deferred) { _ in ClosureWorker { _ in } }
