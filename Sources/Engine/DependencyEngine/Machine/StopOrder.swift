/// The order of all stops that are in progress. A worker is asked to stop when no other stopping worker uses it, directly or indirectly.
///
/// Every kind of input counts, and so do chains through finished jobs and manifolds that are down. A chain ends at a worker that keeps running,
/// because that can do without its provider. Manifolds that use each other in a cycle form one
/// *component*, and every other manifold is a component of its own. The members of a component wait together for their users outside it.
struct StopOrder: Sendable {
    private struct Component {
        var members: [ManifoldID] = []
        /// The components that this one uses, once for each input.
        var providers: [Int] = []
        /// The number of inputs through which stopping workers still reach this component.
        var userCount = 0
        var stoppingCount = 0

        var isDone: Bool { self.userCount == 0 && self.stoppingCount == 0 }
    }

    private var components: [Component] = []
    private var componentIndexes: [ManifoldID: Int] = [:]
    private var users: [ManifoldID: [ManifoldID]] = [:]
    private var stopping: Set<ManifoldID> = []

    init() {}

    /// Finds the strongly connected components with Kosaraju's algorithm.
    ///
    /// - Parameter users: the users of each manifold that waits for its turn. Each user must be a key too.
    init(users: [ManifoldID: [ManifoldID]], isStopping: (ManifoldID) -> Bool) {
        self.users = users
        var providers: [ManifoldID: [ManifoldID]] = [:]
        for (id, own) in users {
            for user in own { providers[user, default: []].append(id) }
        }
        for root in Self.postOrder(users).reversed() where self.componentIndexes[root] == nil {
            var component = Component()
            var work = [root]
            while let id = work.popLast() {
                if let index = self.componentIndexes[id] {
                    if index != self.components.count { component.providers.append(index) }
                    continue
                }
                self.componentIndexes[id] = self.components.count
                component.members.append(id)
                if isStopping(id) {
                    self.stopping.insert(id)
                    component.stoppingCount += 1
                }
                work += providers[id, default: []]
            }
            self.components.append(component)
        }
        // The algorithm finds each component after its providers.
        for index in self.components.indices.reversed() where !self.components[index].isDone {
            for provider in self.components[index].providers { self.components[provider].userCount += 1 }
        }
    }

    func isTurn(of id: ManifoldID) -> Bool {
        self.componentIndexes[id].map { self.components[$0].userCount == 0 } ?? true
    }

    /// The nearest workers that must end before this manifold stops.
    func awaitedUsers(of id: ManifoldID) -> [ManifoldID] {
        var (awaited, work, seen) = ([ManifoldID](), self.isTurn(of: id) ? [] : [id], Set([id]))
        while let next = work.popLast() {
            if self.stopping.contains(next), self.componentIndexes[next] != self.componentIndexes[id] {
                awaited.append(next)
            } else {
                work += self.users[next, default: []].filter { seen.insert($0).inserted }
            }
        }
        return awaited
    }

    /// Records the end of a worker, and returns the manifolds whose turn has come.
    mutating func remove(_ id: ManifoldID) -> [ManifoldID] {
        guard self.stopping.remove(id) != nil, let index = self.componentIndexes[id] else { return [] }
        self.components[index].stoppingCount -= 1
        var (next, work) = ([ManifoldID](), [index])
        while let index = work.popLast() {
            guard self.components[index].isDone else { continue }
            for provider in self.components[index].providers {
                self.components[provider].userCount -= 1
                guard self.components[provider].userCount == 0 else { continue }
                next += self.components[provider].members
                work.append(provider)
            }
        }
        if self.stopping.isEmpty { self = StopOrder() }
        return next.sorted()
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
