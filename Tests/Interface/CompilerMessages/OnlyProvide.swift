// 'scoped(_:needs:_:body:ready:)' is unavailable: the closure must have one argument for each input, and then `provide`

import DependencyEngine

let onlyProvide = Manifold.scoped(.cache, needs: .database) { provide in await provide(Cache()) }
