/// The sets of related workers that stop together, and among which values can be borrowed.
///
/// The graph does not show which values a call of `Engine.withValue` will ask for. So the values in a group stay
/// available for as long as something in that group can still ask for them:
///
/// - The workers that can borrow stop first, and those of an outer scope before those of an inner one. A *gate* adds
///   this rule to the `StopOrder`. It is a node that uses all workers of one rank, and that the workers of the
///   previous rank use. Gates have negative numbers, so that they differ from each `ManifoldID`.
/// - The other values wait for all loans in the group, because the holder of a loan can ask for a second value.
struct StopGroups: Sendable {
    private struct Group {
        var memberCount = 0
        var gates: [Int] = []
        /// The members whose values are on loan.
        var lenders: Set<ManifoldID> = []
        /// The members that wait only for the loans of other members.
        var waiting: Set<ManifoldID> = []
    }

    private struct Member {
        let group: Int
        /// The gate behind which this member waits. Nil in the first rank.
        var awaitedGate: Int?
        /// The gate that waits for this member. Nil in the last rank.
        let nextGate: Int?
        let waitsForLoans: Bool
    }

    private var groups: [Int: Group] = [:]
    private var members: [ManifoldID: Member] = [:]
    /// The members and the gate that each gate waits for.
    private var gateUsers: [Int: Set<Int>] = [:]
    private var lastNumber = 0

    /// Adds a group. Its members must not be in another group.
    ///
    /// - Parameter ranks: The members, in the order in which they stop.
    mutating func add(ranks: [[ManifoldID]], lenders: [ManifoldID], waitsForLoans: (ManifoldID) -> Bool) {
        let number = self.newNumber()
        let gates = ranks.dropFirst().map { _ in -self.newNumber() }
        self.groups[number] = Group(memberCount: ranks.joined().count, gates: gates, lenders: Set(lenders))
        for (rank, ids) in ranks.enumerated() {
            let awaited = rank > 0 ? gates[rank - 1] : nil
            let next = rank < gates.count ? gates[rank] : nil
            if let next { self.gateUsers[next] = Set(ids + [awaited].compactMap(\.self)) }
            for id in ids {
                self.members[id] = Member(
                    group: number,
                    awaitedGate: awaited,
                    nextGate: next,
                    waitsForLoans: waitsForLoans(id)
                )
            }
        }
    }

    private mutating func newNumber() -> Int {
        self.lastNumber += 1
        return self.lastNumber
    }

    /// Removes a manifold from its group. Returns the members that no longer wait for loans.
    mutating func remove(_ id: ManifoldID) -> [ManifoldID] {
        guard !self.members.isEmpty, let member = self.members[id] else { return [] }
        self.groups[member.group]?.waiting.remove(id)
        let due = self.loansEnded(of: id)
        self.members[id] = nil
        if let gate = member.nextGate { self.gateUsers[gate]?.remove(id) }
        self.groups[member.group]?.memberCount -= 1
        if self.groups[member.group]?.memberCount == 0 {
            for gate in self.groups.removeValue(forKey: member.group)?.gates ?? [] { self.gateUsers[gate] = nil }
        }
        return due
    }

    /// Returns the nodes that the groups put before a manifold or a gate in the `StopOrder`.
    func users(of node: Int) -> [Int] {
        node < 0 ? Array(self.gateUsers[node] ?? []) : [self.members[node]?.awaitedGate].compactMap(\.self)
    }

    /// Whether a manifold waits for the end of a worker that can borrow.
    func waitsForBorrowers(_ node: Int) -> Bool {
        guard node >= 0 else { return self.gateUsers[node]?.contains { $0 >= 0 || self.waitsForBorrowers($0) } == true }
        return self.members[node]?.awaitedGate.map(self.waitsForBorrowers) == true
    }

    /// Lets each member pass its gate if that gate waits for it in turn, so that declared inputs take precedence.
    /// Returns whether there was such a member.
    mutating func removeCycles(in order: StopOrder) -> Bool {
        guard !self.gateUsers.isEmpty else { return false }
        let ids = order.stopping.map(\.id).filter { id in
            self.members[id]?.awaitedGate.map { order.areInCycle(id, $0) } == true
        }
        for id in ids { self.members[id]?.awaitedGate = nil }
        return !ids.isEmpty
    }

    /// Returns the members whose loans this manifold must wait for.
    func awaitedLenders(of id: ManifoldID) -> Set<ManifoldID> {
        guard let member = self.members[id], member.waitsForLoans else { return [] }
        return self.groups[member.group]?.lenders ?? []
    }

    /// Records that a member waits only for the loans in its group. Returns whether it is the first such member.
    mutating func waitForLoans(_ id: ManifoldID) -> Bool {
        guard let group = self.members[id]?.group else { return false }
        defer { self.groups[group]?.waiting.insert(id) }
        return self.groups[group]?.waiting.isEmpty == true
    }

    /// Records a loan of a manifold's value. Returns whether a member of its group already waits only for loans.
    mutating func loanBegan(of id: ManifoldID) -> Bool {
        guard let group = self.members[id]?.group else { return false }
        self.groups[group]?.lenders.insert(id)
        return self.groups[group]?.waiting.isEmpty == false
    }

    /// Records the end of a manifold's last loan. Returns the members that no longer wait for loans.
    mutating func loansEnded(of id: ManifoldID) -> [ManifoldID] {
        guard let group = self.members[id]?.group, self.groups[group]?.lenders.remove(id) != nil,
            self.groups[group]?.lenders.isEmpty == true
        else { return [] }
        defer { self.groups[group]?.waiting = [] }
        return self.groups[group]?.waiting.sorted() ?? []
    }
}

extension EngineMachine {
    /// Puts the manifolds whose stops have just begun into groups. Returns the members of earlier groups that no longer
    /// wait for loans.
    mutating func groupStops(_ new: [ManifoldID]) -> [ManifoldID] {
        guard new.contains(where: { self.nodes[$0].canBorrow || self.nodes[$0].loans.count > 0 }) else { return [] }
        let ids = Set(new.filter { self.nodes[$0].isStopping })
        let due = ids.sorted().flatMap { self.stopping.groups.remove($0) }
        // After a shutdown nothing starts again, so a borrower cannot wait for the restart of an unrelated value.
        for part in self.state == .running ? self.relatedParts(of: ids) : [ids.sorted()] {
            let roots = part.filter { self.nodes[$0].canBorrow && !(self.nodes[$0].isJob && self.nodes[$0].wasReady) }
            let borrowers = Set(self.allUsers(of: roots) { ids.contains($0.manifold) }.keys)
            let lenders = part.filter { self.nodes[$0].loans.count > 0 }
            guard !borrowers.isEmpty || !lenders.isEmpty else { continue }
            let others = part.filter { !borrowers.contains($0) }
            let values = Set(others.filter { self.nodes[$0].providesValue })
            self.stopping.groups.add(
                ranks: self.ranks(of: borrowers) + [others],
                lenders: lenders,
                waitsForLoans: values.contains
            )
        }
        return due
    }

    /// Splits stopping manifolds into related sets. Two manifolds are related if one needs the other, if they have the
    /// same scope, or if they use the same provider that has failed.
    private func relatedParts(of ids: Set<ManifoldID>) -> [[ManifoldID]] {
        var (links, firstInScope) = ([ManifoldID: [ManifoldID]](), [String: ManifoldID]())
        for id in ids.sorted() {
            links[id] = self.nodes[id].inputs.filter {
                ids.contains($0.provider) || $0.isInUse && !self.nodes[$0.provider].isRunning
            }.map(\.provider)
            guard let prefix = self.nodes[id].manifold?.prefix else { continue }
            if let first = firstInScope[prefix] { links[id]?.append(first) } else { firstInScope[prefix] = id }
        }
        return Self.connectedParts(of: links).map { $0.filter(ids.contains) }
    }

    /// Orders borrowers by the depth of their scopes, outermost first. A provider gets the latest rank of its users.
    private func ranks(of borrowers: Set<ManifoldID>) -> [[ManifoldID]] {
        let byDepth = Dictionary(grouping: borrowers) {
            self.nodes[$0].manifold?.prefix?.split(separator: "/").count ?? 0
        }
        var (ranks, unranked) = ([[ManifoldID]](), borrowers)
        for (_, ids) in byDepth.sorted(by: { $0.key > $1.key }) {
            var (rank, work) = ([ManifoldID](), ids)
            while let id = work.popLast() {
                guard unranked.remove(id) != nil else { continue }
                rank.append(id)
                work += self.nodes[id].inputs.map(\.provider)
            }
            ranks.append(rank)
        }
        return ranks.reversed()
    }
}
