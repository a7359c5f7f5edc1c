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
    /// Lists of numbers in one array, which needs no allocation for each list.
    private struct Lists {
        var values: [Int32] = []
        private var starts: [Int32] = [0]

        var count: Int { self.starts.count - 1 }

        subscript(list: Int) -> ArraySlice<Int32> { self.values[Int(self.starts[list])..<Int(self.starts[list + 1])] }

        /// Makes a list of the values that were appended since the last call.
        mutating func endList() { self.starts.append(Int32(self.values.count)) }

        /// For each number, the lists that contain it.
        func inverted() -> Lists {
            var result = Lists()
            result.starts = Array(repeating: 0, count: self.starts.count)
            result.values = self.values
            for value in self.values { result.starts[Int(value)] += 1 }
            for index in 1..<result.starts.count { result.starts[index] += result.starts[index - 1] }
            for list in 0..<self.count {
                for value in self[list] {
                    result.starts[Int(value)] -= 1
                    result.values[Int(result.starts[Int(value)])] = Int32(list)
                }
            }
            return result
        }
    }

    private struct Component {
        /// How many inputs connect this component to its users: the components that use it and must stop before it.
        /// When this count is 0, the members of this component may be asked to stop.
        var userCount: Int32 = 0
        var stoppingCount: Int32 = 0

        var isDone: Bool { self.userCount == 0 && self.stoppingCount == 0 }
    }

    private struct Member {
        let id: ManifoldID
        var component: Int = -1
        var isStopping: Bool
    }

    private var members: [Member] = []
    /// The index in `members` of each manifold.
    private var indexes: [ManifoldID: Int] = [:]
    /// The direct users of each member.
    private var users = Lists()
    private var components: [Component] = []
    /// The members of each component, and the components that it uses, once for each input.
    private var componentMembers = Lists()
    private var componentProviders = Lists()

    /// Orders `roots` and their direct and indirect users. Finds the components with Kosaraju's algorithm.
    init(roots: [ManifoldID], users: (ManifoldID) -> [ManifoldID], isStopping: (ManifoldID) -> Bool) {
        self.indexes.reserveCapacity(roots.count)
        for root in roots { _ = self.index(of: root, isStopping) }
        while self.users.count < self.members.count {
            for user in users(self.members[self.users.count].id) {
                self.users.values.append(Int32(self.index(of: user, isStopping)))
            }
            self.users.endList()
        }
        let providers: Lists = self.users.inverted()
        var work: [Int32] = []
        for root in Self.postOrder(self.users).reversed() where self.members[Int(root)].component < 0 {
            var component = Component()
            work.append(root)
            while let member: Int = work.popLast().map(Int.init) {
                let known: Int = self.members[member].component
                if known >= 0 {
                    if known != self.components.count { self.componentProviders.values.append(Int32(known)) }
                    continue
                }
                self.members[member].component = self.components.count
                self.componentMembers.values.append(Int32(member))
                if self.members[member].isStopping { component.stoppingCount += 1 }
                work += providers[member]
            }
            self.components.append(component)
            self.componentMembers.endList()
            self.componentProviders.endList()
        }
        // Count the users that each component must wait for. In `components`, each component comes after its providers.
        // So in reverse order, a component's own count is complete before the counts of its providers are updated.
        for index in self.components.indices.reversed() where !self.components[index].isDone {
            for provider in self.componentProviders[index] { self.components[Int(provider)].userCount += 1 }
        }
    }

    private mutating func index(of id: ManifoldID, _ isStopping: (ManifoldID) -> Bool) -> Int {
        if let index: Int = self.indexes[id] { return index }
        self.indexes[id] = self.members.count
        self.members.append(Member(id: id, isStopping: isStopping(id)))
        return self.members.count - 1
    }

    /// The manifolds whose workers have not ended, and whether each may be asked to stop.
    var stopping: [(id: ManifoldID, isTurn: Bool)] {
        self.members.filter(\.isStopping).map { ($0.id, self.components[$0.component].userCount == 0) }
    }

    func areInCycle(_ first: ManifoldID, _ second: ManifoldID) -> Bool {
        self.indexes[first].map { self.members[$0].component }
            == self.indexes[second].map { self.members[$0].component }
    }

    /// The nearest workers that must end before this manifold stops.
    func awaitedUsers(of id: ManifoldID) -> [ManifoldID] {
        guard let first: Int = self.indexes[id], self.components[self.members[first].component].userCount > 0 else {
            return []
        }
        var (awaited, work, seen): ([ManifoldID], [Int], Set<Int>) = ([], [first], [first])
        while let next = work.popLast() {
            if self.members[next].isStopping, self.members[next].component != self.members[first].component {
                awaited.append(self.members[next].id)
            } else {
                work += self.users[next].map(Int.init).filter { seen.insert($0).inserted }
            }
        }
        return awaited
    }

    /// Records the end of a worker, and returns the manifolds that may now be asked to stop.
    mutating func remove(_ id: ManifoldID) -> [ManifoldID] {
        guard let member: Int = self.indexes[id], self.members[member].isStopping else { return [] }
        self.members[member].isStopping = false
        self.components[self.members[member].component].stoppingCount -= 1
        var (next, work): ([ManifoldID], [Int]) = ([], [])
        var current: Int? = self.members[member].component
        while let index: Int = current {
            defer { current = work.popLast() }
            guard self.components[index].isDone else { continue }
            for provider in self.componentProviders[index].lazy.map(Int.init) {
                self.components[provider].userCount -= 1
                guard self.components[provider].userCount == 0 else { continue }
                for member in self.componentMembers[provider] { next.append(self.members[Int(member)].id) }
                if self.components[provider].isDone { work.append(provider) }
            }
        }
        return next
    }

    /// Returns the members in the order in which a depth-first search finishes them. The search has its own stack,
    /// because recursion along a long chain could overflow the thread's stack.
    private static func postOrder(_ edges: Lists) -> [Int32] {
        var order: [Int32] = []
        var isSeen = [Bool](repeating: false, count: edges.count)
        var work: [(member: Int32, isFinished: Bool)] = (0..<edges.count).map { (Int32($0), false) }
        while let (member, isFinished) = work.popLast() {
            if isFinished {
                order.append(member)
            } else if !isSeen[Int(member)] {
                isSeen[Int(member)] = true
                work.append((member, true))
                for user in edges[Int(member)] { work.append((user, false)) }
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
    /// The keys in `orders` that concern one manifold.
    private struct Membership {
        /// The order that decides the manifold's turn, while it waits for that turn.
        var followed: Int?
        /// The orders that must be updated when its worker ends. Most manifolds share one array.
        var containing: [Int] = []
    }

    private var orders: [Int: (order: StopOrder, waitingCount: Int)] = [:]
    private var lastOrder = 0
    /// By `ManifoldID`. It grows when needed.
    private var memberships: [Membership] = []

    private func followed(by id: ManifoldID) -> Int? {
        id < self.memberships.count ? self.memberships[id].followed : nil
    }

    func isTurn(of id: ManifoldID) -> Bool { self.followed(by: id) == nil }

    func awaitedUsers(of id: ManifoldID) -> [ManifoldID] {
        self.followed(by: id).flatMap { self.orders[$0]?.order.awaitedUsers(of: id) } ?? []
    }

    /// Adds an order, which from now on decides when its manifolds are asked to stop. Returns the manifolds that were
    /// waiting in an earlier order, so that the caller can check them again.
    mutating func add(_ order: StopOrder) -> [ManifoldID] {
        let stopping: [(id: ManifoldID, isTurn: Bool)] = order.stopping
        let moved: [ManifoldID] = stopping.map(\.id).filter { !self.isTurn(of: $0) }.sorted()
        for id in moved { self.endWait(of: id) }
        let waitingCount: Int = stopping.count { !$0.isTurn }
        guard waitingCount > 0 else { return moved }
        self.lastOrder += 1
        self.orders[self.lastOrder] = (order, waitingCount)
        let only: [Int] = [self.lastOrder]
        for (id, isTurn) in stopping {
            while self.memberships.count <= id { self.memberships.append(Membership()) }
            let earlier: [Int] = self.memberships[id].containing.filter { self.orders[$0] != nil }
            self.memberships[id] = Membership(
                followed: isTurn ? nil : self.lastOrder,
                containing: earlier.isEmpty ? only : earlier + only
            )
        }
        return moved
    }

    /// Records the end of a worker, and returns the manifolds that may now be asked to stop.
    mutating func remove(_ id: ManifoldID) -> [ManifoldID] {
        guard id < self.memberships.count else { return [] }
        self.endWait(of: id)
        var due: [ManifoldID] = []
        for number in self.memberships[id].containing {
            for next in self.orders[number]?.order.remove(id) ?? [] where next >= 0 && self.followed(by: next) == number
            {
                due.append(next)
            }
        }
        self.memberships[id].containing = []
        for next in due { self.endWait(of: next) }
        due.sort()
        return due
    }

    /// Records that a manifold no longer waits for its turn to stop. Also deletes its `StopOrder` if no other manifold
    /// waits in that order.
    private mutating func endWait(of id: ManifoldID) {
        guard let number: Int = self.followed(by: id) else { return }
        self.memberships[id].followed = nil
        self.orders[number]?.waitingCount -= 1
        if self.orders[number]?.waitingCount == 0 { self.orders[number] = nil }
    }
}
