// 'init(_:needs:start:ready:)' is unavailable: add `provides:`, a closure that returns the value, or use a String as
// the name

import DependencyEngine

let missingProvides = Manifold(.database) { Database() }
