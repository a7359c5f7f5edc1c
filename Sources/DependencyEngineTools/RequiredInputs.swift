import DependencyEngine

/// The required inputs in a report. A manifold is identified by its index in that report.
struct RequiredInputs {
    private let providers: [[Int]]
    /// A number for each manifold that is larger than those of its providers. It is `Int.max` for a manifold that is
    /// part of a cycle or needs one, which happens in a report with folded prefixes.
    private let ranks: [Int]

    init(_ report: EngineReport) {
        let indices = Dictionary(zip(report.manifolds.map(\.name), 0...)) { first, _ in first }
        self.providers = report.manifolds.map {
            $0.inputs.filter { $0.kind == .required }.compactMap { indices[$0.name] }
        }
        var users = [[Int]](repeating: [], count: self.providers.count)
        for (user, providers) in self.providers.enumerated() {
            for provider in providers { users[provider].append(user) }
        }
        var missingCounts = self.providers.map(\.count)
        var work = missingCounts.indices.filter { missingCounts[$0] == 0 }
        var ranks = [Int](repeating: .max, count: self.providers.count)
        while let next = work.popLast() {
            ranks[next] = self.providers[next].map { ranks[$0] + 1 }.max() ?? 0
            for user in users[next] {
                missingCounts[user] -= 1
                if missingCounts[user] == 0 { work.append(user) }
            }
        }
        self.ranks = ranks
    }

    /// Returns the providers of a manifold that it also needs through one of its other providers.
    func implied(of user: Int) -> Set<Int> {
        let direct = self.providers[user]
        guard direct.count > 1, let highest = direct.map({ self.ranks[$0] }).max() else { return [] }
        // Inputs lead only to lower ranks. So the search can leave out the manifolds below all candidates.
        let candidates = Set(direct.filter { self.ranks[$0] < highest || highest == .max })
        guard let lowest = candidates.map({ self.ranks[$0] }).min() else { return [] }
        var (unreached, seen, work) = (candidates, Set<Int>(), direct[...])
        while !unreached.isEmpty, let next = work.popFirst() {
            for provider in self.providers[next] where self.ranks[provider] >= lowest && seen.insert(provider).inserted
            {
                unreached.remove(provider)
                work.append(provider)
            }
        }
        return candidates.subtracting(unreached)
    }
}
