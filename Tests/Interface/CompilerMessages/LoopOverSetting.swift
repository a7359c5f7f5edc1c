// 'makeIterator()' is unavailable: read the value of the setting with `current`, as in `settings.current.tenants`

import DependencyEngine

func loopOverSetting(_ tenants: Setting<[String: Int]>) -> Graph {
    Graph {
        for (name, _) in tenants { Graph(prefix: name) { Manifold("cache") { Cache() } } }
    }
}
