extension EngineMachine {
    /// Throws an error if manifolds need each other in a cycle of required or optional inputs.
    ///
    /// Each new cycle contains at least one new manifold, so the search starts only from the new ones.
    ///
    /// - Parameter indices: for each new name, the index of its manifold in `manifolds`.
    func checkCycles(
        _ manifolds: [SharedManifold],
        _ indices: [String: Int],
        without leaving: Set<ManifoldID>
    ) throws(EngineError) {
        // A cycle can lead through an installed manifold only if such a manifold needs a new one.
        let searchesInstalled =
            !self.nodes.isEmpty && manifolds.contains { self.isNeededByInstalled($0, without: leaving) }
        var newMembers: [String: [Int]] = [:]
        for (index, manifold) in manifolds.enumerated() {
            for edge in manifold.groups { newMembers[edge.group, default: []].append(index) }
        }
        // The search numbers the new manifolds first. The installed ones follow, in the order of their ids.
        func number(of name: String) -> Int? {
            indices[name] ?? (searchesInstalled ? self.ids[name].map { manifolds.count + $0 } : nil)
        }
        func manifold(_ number: Int) -> SharedManifold? {
            number < manifolds.count
                ? manifolds[number] : self.futureManifold(number - manifolds.count, without: leaving)
        }
        func providers(of user: Int) -> [Int] {
            var providers: [Int] = []
            for edge in manifold(user)?.edges ?? [] where edge.kind != .deferred {
                if edge.isGroup {
                    providers += newMembers[edge.name, default: []]
                    if searchesInstalled {
                        providers += self.members(of: edge.name, without: leaving).compactMap(number)
                    }
                } else if let provider = number(of: edge.name) {
                    providers.append(provider)
                }
            }
            return providers
        }
        guard Self.hasCycle(fromFirst: manifolds.count, providers: providers) else { return }
        func names(neededBy name: String) -> [String] {
            (number(of: name).map(providers) ?? []).compactMap { manifold($0)?.name }
        }
        for name in indices.keys.sorted() {
            guard let path = Self.shortestCycle(through: name, providers: names) else { continue }
            // Begin the cycle with the alphabetically first name. Otherwise, the same cycle could be reported in
            // different ways.
            let smallest = path.indices.min { path[$0] < path[$1] } ?? path.startIndex
            let rotated = path[smallest...] + path[..<smallest] + [path[smallest]]
            throw .cycle(rotated.map { ($0, number(of: $0).flatMap(manifold)?.site ?? "not installed") })
        }
    }

    /// Whether a manifold that stays installed, or a pending replacement, needs a new manifold or one of its groups.
    private func isNeededByInstalled(_ manifold: SharedManifold, without leaving: Set<ManifoldID>) -> Bool {
        let stays = { self.stays($0, without: leaving) }
        if let id = self.ids[manifold.name], self.nodes[id].dependents.contains(where: { stays($0.manifold) }) {
            return true
        }
        return !self.replacements.pending.users(of: manifold.name, without: leaving).isEmpty
            || manifold.groups.contains { edge in
                self.groupIDs[edge.group].map { self.groups[$0].dependents.contains(where: stays) } == true
                    || self.replacements.pending.anyUser(ofGroup: edge.group, without: leaving) != nil
            }
    }

    /// The names of the installed members that a group keeps.
    private func members(of group: String, without leaving: Set<ManifoldID>) -> [String] {
        let members = self.groupIDs[group].map { self.groups[$0].members } ?? []
        return members.filter { self.stays($0, without: leaving) }.map { self.nodes[$0].name }
            + self.replacements.pending.members(of: group, without: leaving).map(\.name)
    }

    /// Whether there is a cycle among the first `count` numbers and those that they need, directly or indirectly.
    ///
    /// This is a depth-first search with its own stack. For a long chain of inputs, a recursive function could overflow
    /// the stack of the thread.
    private static func hasCycle(fromFirst count: Int, providers: (Int) -> [Int]) -> Bool {
        /// Contains each visited number. The value is false while its providers are being searched, and true after
        /// that.
        var isDone = [Int: Bool](minimumCapacity: count)
        var stack: [(number: Int, rest: [Int])] = []
        for root in 0..<count where isDone[root] == nil {
            isDone[root] = false
            stack.append((root, providers(root)))
            while let top = stack.indices.last {
                guard let next = stack[top].rest.popLast() else {
                    isDone[stack.removeLast().number] = true
                    continue
                }
                switch isDone[next] {
                case false: return true
                case true: continue
                case nil:
                    isDone[next] = false
                    stack.append((next, providers(next)))
                }
            }
        }
        return false
    }

    /// Returns the names of the shortest cycle that contains `start`, or nil if no cycle contains it. If several cycles
    /// are equally short, the alphabetical order of the names decides. So the result is always the same.
    private static func shortestCycle(through start: String, providers: (String) -> [String]) -> [String]? {
        var previous: [String: String] = [:]
        var layer = [start]
        while !layer.isEmpty {
            var next: [String] = []
            for name in layer {
                for provider in providers(name).sorted() {
                    if provider == start {
                        let path = sequence(first: name) { $0 == start ? nil : previous[$0] }
                        return path.reversed()
                    }
                    guard previous[provider] == nil else { continue }
                    previous[provider] = name
                    next.append(provider)
                }
            }
            layer = next
        }
        return nil
    }
}
