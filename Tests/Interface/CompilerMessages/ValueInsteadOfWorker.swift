// 'init(_:needs:start:provides:)' is unavailable: `start:` must return a Worker; for other results use .service, .job
// or .computed, and add `-> ClosureWorker` if it only throws

import DependencyEngine

let valueInsteadOfWorker = Manifold(.settings) {
    Settings()
} provides: { settings in
    settings
}
