// conformance of 'Int' to 'Input' is unavailable: pass a plain value as Setting(value)

import DependencyEngine

let plainValue = Manifold("cache", needs: Settings().port) { port in Cache() }
