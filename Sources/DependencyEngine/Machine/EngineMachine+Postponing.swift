import HoldfastUtilities

/// The manifolds that wait because a direct or indirect provider is *unsettled*: it is starting, or will restart for
/// optional inputs of its own. Without this wait, each restart would cause further ones, once for each level of the
/// graph.
struct Postponements: Sendable {
    /// The postponed manifolds, by the provider that they wait for.
    fileprivate var waiting: [ManifoldID: Set<ManifoldID>] = [:]
    /// Manifolds that are known to be settled, with all their providers, so that a search need not visit them again.
    fileprivate var settled: Set<ManifoldID> = []

    var isEmpty: Bool { self.waiting.isEmpty && self.settled.isEmpty }
}

extension EngineMachine {
    /// Keeps a worker running without its new optional inputs while any provider is unsettled. Returns false if the
    /// worker can restart now.
    mutating func postponeRestart(of id: ManifoldID) -> Bool {
        self.postpone(id, forUnsettledAmong: self.settlingProviders(of: id), atMostUntil: .longestDelay)
    }

    /// Keeps a manifold down that had to stop for a provider's optional inputs, if it would now receive a value that
    /// will stop for the same reason. That lasts at most `longestWaitForMembers`. Returns false if it can start now.
    mutating func postponeStart(of id: ManifoldID) -> Bool {
        let end: Duration = self.nodes[id].changeBegan + Self.longestWaitForMembers
        guard self.nodes[id].settling.causedStop, self.now < end else { return false }
        let providers: [ManifoldID] = self.settlingProviders(of: id).filter { self.nodes[$0].isReady }
        return self.postpone(id, forUnsettledAmong: providers, atMostUntil: end)
    }

    /// Call this after each change of a node.
    mutating func wakePostponed(after id: ManifoldID) {
        if self.postponements.settled.contains(id) { self.postponements.settled = [] }
        guard self.postponements.waiting[id] != nil, !self.isUnsettled(id) else { return }
        // Use timers, because a chain can be too long for a recursion.
        for other in self.postponements.waiting.removeValue(forKey: id)?.sorted() ?? []
        where self.nodes[other].settling.isPostponed {
            self.nodes[other].settling.wait = .postponed(self.timers.insert(other, at: self.now))
        }
    }

    private mutating func postpone(_ id: ManifoldID, forUnsettledAmong roots: [ManifoldID], atMostUntil end: Duration)
        -> Bool
    {
        var (work, seen): ([ManifoldID], Set<ManifoldID>) = (roots, [])
        while let provider: ManifoldID = work.popLast() {
            guard !self.postponements.settled.contains(provider), seen.insert(provider).inserted else { continue }
            if self.isUnsettled(provider) {
                // A start counts only for a limited time, and its end is no change of the node.
                let isStarting: Bool = self.nodes[provider].hasInstance && self.nodes[provider].settling.wait == nil
                let nextCheck: Duration =
                    (isStarting ? self.nodes[provider].changeBegan : self.now) + Self.longestWaitForMembers
                let timer: TimerID = self.timers.insert(id, at: min(nextCheck, end))
                self.changeNode(id) { $0.settling.wait = .postponed(timer) }
                self.postponements.waiting[provider, default: []].insert(id)
                return true
            }
            if self.nodes[provider].hold == nil, !self.nodes[provider].isFinishedJob {
                work += self.settlingProviders(of: provider)
            }
        }
        self.postponements.settled.formUnion(seen)
        return false
    }

    private func isUnsettled(_ id: ManifoldID) -> Bool {
        // A manifold that has failed can wait for long until its old users have ended.
        let waitsForUsers: Bool =
            !self.nodes[id].hasInstance && self.nodes[id].userCount + self.nodes[id].loans.count > 0
        return self.nodes[id].settling.wait != nil || !waitsForUsers && self.isRestarting(id)
    }

    /// The providers whose restart makes this manifold restart. Missing members of a group have their own wait.
    private func settlingProviders(of id: ManifoldID) -> [ManifoldID] {
        self.nodes[id].inputs.filter { !$0.isHandle && ($0.group == nil || self.nodes[$0.provider].isReady) }.map(
            \.provider
        )
    }
}
