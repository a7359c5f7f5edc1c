/// The order of a shutdown. A manifold stops after all workers that use it, through any kind of input.
///
/// Manifolds that use each other in a cycle form one *component*, and every other manifold is a component of its own. A component may stop
/// when its users outside it have ended. Inside a component, deferred and live inputs do not count.
struct StopOrder: Sendable {
    private struct Component {
        var members: [ManifoldID] = []
        /// The workers outside the component that use a member, and have not ended yet.
        var users: Set<ManifoldID> = []
    }

    private var components: [Component] = []
    private var componentIndexes: [ManifoldID: Int] = [:]
    private var providers: [ManifoldID: [ManifoldID]] = [:]

    /// Finds the strongly connected components with Kosaraju's algorithm.
    ///
    /// - Parameter users: the users of each manifold that must stop. Each user must be a key too.
    init(users: [ManifoldID: [ManifoldID]] = [:]) {
        for id in users.keys.sorted() {
            for user in users[id, default: []] { self.providers[user, default: []].append(id) }
        }
        for root in Self.postOrder(users).reversed() where self.componentIndexes[root] == nil {
            var component = Component()
            var work = [root]
            while let id = work.popLast() {
                guard self.componentIndexes[id] == nil else { continue }
                self.componentIndexes[id] = self.components.count
                component.members.append(id)
                component.users.formUnion(users[id, default: []])
                work += self.providers[id, default: []]
            }
            component.users.subtract(component.members)
            self.components.append(component)
        }
    }

    /// The manifolds that no longer have to wait for a user.
    var unused: [ManifoldID] { self.components.filter(\.users.isEmpty).flatMap(\.members).sorted() }

    /// The workers that must end before this manifold stops.
    func users(of id: ManifoldID) -> Set<ManifoldID> {
        self.componentIndexes[id].map { self.components[$0].users } ?? []
    }

    /// Records the end of a worker, and returns the manifolds that may stop now.
    mutating func remove(_ id: ManifoldID) -> [ManifoldID] {
        var unused: [ManifoldID] = []
        for provider in self.providers.removeValue(forKey: id) ?? [] {
            guard let index = self.componentIndexes[provider], self.components[index].users.remove(id) != nil else {
                continue
            }
            if self.components[index].users.isEmpty { unused += self.components[index].members.sorted() }
        }
        return unused
    }

    /// Searches depth first. The search has its own stack, because a long chain could overflow that of the thread.
    private static func postOrder(_ edges: [ManifoldID: [ManifoldID]]) -> [ManifoldID] {
        var order: [ManifoldID] = []
        var seen: Set<ManifoldID> = []
        var work = edges.keys.map { (id: $0, isFinished: false) }
        while let (id, isFinished) = work.popLast() {
            if isFinished {
                order.append(id)
            } else if seen.insert(id).inserted {
                work.append((id, true))
                work += edges[id, default: []].map { ($0, false) }
            }
        }
        return order
    }
}
