/// Orders the stops of related workers. A worker is asked to stop when no other stopping worker uses it, directly or
/// indirectly.
///
/// Every kind of input counts as a use. A worker also uses a provider indirectly if finished jobs or manifolds that are
/// down lie between them. But it does not use the provider through a worker that keeps running, because that worker can
/// continue without the provider.
///
/// Manifolds that use each other in a cycle form one *component*, and every other manifold is a component of its own.
/// The members of a component wait together for their users outside the component.
struct StopOrder: Sendable {
    private struct Component {
        var members: [ManifoldID] = []
        /// The components that this one uses, once for each input.
        var providers: [Int] = []
        /// How many inputs connect this component to its users: the components that use it and must stop before it.
        /// When this count is 0, the members of this component may be asked to stop.
        var userCount = 0
        var stoppingCount = 0

        var isDone: Bool { self.userCount == 0 && self.stoppingCount == 0 }
    }

    private var components: [Component] = []
    private var componentIndexes: [ManifoldID: Int] = [:]
    private var users: [ManifoldID: [ManifoldID]] = [:]
    private(set) var stopping: Set<ManifoldID> = []

    /// Finds the strongly connected components with Kosaraju's algorithm.
    ///
    /// - Parameter users: the direct dependents of each manifold whose stop must be ordered. Each dependent must be a
    ///   key too.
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
        // Count the users that each component must wait for. In `components`, each component comes after its providers.
        // So in reverse order, a component's own count is complete before the counts of its providers are updated.
        for index in self.components.indices.reversed() where !self.components[index].isDone {
            for provider in self.components[index].providers { self.components[provider].userCount += 1 }
        }
    }

    func isTurn(of id: ManifoldID) -> Bool {
        self.componentIndexes[id].map { self.components[$0].userCount == 0 } ?? true
    }

    func areInCycle(_ first: ManifoldID, _ second: ManifoldID) -> Bool {
        self.componentIndexes[first] == self.componentIndexes[second]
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

    /// Records the end of a worker, and returns the manifolds that may now be asked to stop.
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
        return next.sorted()
    }

    /// Returns the manifolds in the order in which a depth-first search finishes them. The search has its own stack,
    /// because recursion along a long chain could overflow the thread's stack.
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

/// The orders of all stops that are in progress. Each new stop gets its own `StopOrder`, so unrelated stops do not have
/// to be ordered again.
///
/// A manifold can be in several orders. Only the latest of them decides when it is asked to stop. That order also
/// contains all users of the manifold, so two orders never wait for each other.
struct StopOrders: Sendable {
    private var orders: [Int: (order: StopOrder, waitingCount: Int)] = [:]
    private var lastOrder = 0
    /// Maps each manifold that waits for its turn to stop to the `StopOrder` that decides this turn. The value is a key
    /// of `orders`.
    private var followed: [ManifoldID: Int] = [:]
    /// Maps each stopping manifold to the keys in `orders` of all orders that must be updated when its worker ends.
    private var containing: [ManifoldID: Set<Int>] = [:]

    func isTurn(of id: ManifoldID) -> Bool { self.followed[id] == nil }

    func awaitedUsers(of id: ManifoldID) -> [ManifoldID] {
        self.followed[id].flatMap { self.orders[$0]?.order.awaitedUsers(of: id) } ?? []
    }

    /// Adds an order, which from now on decides when its manifolds are asked to stop. Returns the manifolds that were
    /// waiting in an earlier order, so that the caller can check them again.
    mutating func add(_ order: StopOrder) -> [ManifoldID] {
        let moved = order.stopping.filter { self.followed[$0] != nil }.sorted()
        for id in moved { self.endWait(of: id) }
        let waiting = order.stopping.filter { !order.isTurn(of: $0) }
        guard !waiting.isEmpty else { return moved }
        self.lastOrder += 1
        self.orders[self.lastOrder] = (order, waiting.count)
        for id in waiting { self.followed[id] = self.lastOrder }
        for id in order.stopping { self.containing[id, default: []].insert(self.lastOrder) }
        return moved
    }

    /// Records the end of a worker, and returns the manifolds that may now be asked to stop.
    mutating func remove(_ id: ManifoldID) -> [ManifoldID] {
        self.endWait(of: id)
        var due: [ManifoldID] = []
        for number in self.containing.removeValue(forKey: id) ?? [] {
            let next = self.orders[number]?.order.remove(id) ?? []
            due += next.filter { self.followed[$0] == number }
        }
        for next in due { self.endWait(of: next) }
        return due.sorted()
    }

    /// Records that a manifold no longer waits for its turn to stop. Also deletes its `StopOrder` if no other manifold
    /// waits in that order.
    private mutating func endWait(of id: ManifoldID) {
        guard let number = self.followed.removeValue(forKey: id) else { return }
        self.orders[number]?.waitingCount -= 1
        guard self.orders[number]?.waitingCount == 0 else { return }
        for member in self.orders.removeValue(forKey: number)?.order.stopping ?? [] {
            self.containing[member]?.remove(number)
        }
    }
}
