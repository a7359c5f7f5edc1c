// getter for 'subscript(_:)' is unavailable: a reload cannot update an element of a list; write `Setting(settings.current.list[i])` for a fixed value

import DependencyEngine

func elementOfList(_ plans: Setting<[String]>, index: Int) -> Manifold {
    Manifold("cache", needs: plans[index]) { _ in Cache() }
}
