// getter for 'subscript(_:)' is unavailable: no reload updates this; write `Setting(settings.current.list[i])`

import DependencyEngine

func elementOfList(_ plans: Setting<[String]>, index: Int) -> Manifold {
    Manifold("cache", needs: plans[index]) { _ in Cache() }
}
