import HoldfastUtilities

/// The first phase of an engine's start, in which only the outermost workers and their inputs start.
struct FirstStarts: Sendable {
    let members: Set<ManifoldID>
    let endsAt: Duration
}

/// The rules for `Manifold.outermost()`.
extension EngineMachine {
    /// Returns `ids`, and all their direct and indirect inputs.
    func withInputs(_ ids: [ManifoldID]) -> Set<ManifoldID> {
        var (found, work) = (Set(ids), ids)
        while let id = work.popLast() {
            work += self.nodes[id].inputs.map(\.provider).filter { found.insert($0).inserted }
        }
        return found
    }

    var outermostWithInputs: Set<ManifoldID> {
        self.withInputs(self.nodes.indices.filter { self.nodes[$0].manifold?.isOutermost == true })
    }

    mutating func beginFirstStarts() {
        let members = self.outermostWithInputs
        if !members.isEmpty {
            self.firstStarts = FirstStarts(members: members, endsAt: self.now + Self.longestWaitForMembers)
        }
    }

    /// Whether a manifold must not start before the outermost workers have started.
    func waitsForFirstStarts(_ id: ManifoldID) -> Bool { self.firstStarts?.members.contains(id) == false }

    /// Starts all other workers, unless an outermost one or its input needs only a little more time to become ready.
    mutating func endFirstStartsIfDone() {
        guard let first = self.firstStarts else { return }
        let isStarting = first.members.contains { id in
            guard self.nodes[id].isRunning else { return self.nodes[id].settling.timer != nil }
            return !self.nodes[id].isReady && !self.nodes[id].isOff && !self.nodes[id].isStandby
        }
        guard !isStarting || first.endsAt <= self.now || self.state != .running else { return }
        self.firstStarts = nil
        for id in self.nodes.indices { self.startIfPossible(id) }
    }

    /// In a shutdown, stops the outermost workers and their inputs as soon as nothing else runs.
    mutating func stopLastIfAlone() {
        let last = self.shutdown.last
        guard !last.isEmpty, self.shutdown.phase == .stopping,
            self.instanceCount == last.count(where: { self.nodes[$0].hasInstance }),
            self.loanCount == last.reduce(0, { $0 + self.nodes[$1].loans.count })
        else { return }
        self.stopLast()
    }

    mutating func stopLast() {
        self.shutdown.phase = .stoppingLast
        for id in self.shutdown.last.sorted() { self.requestStop(id, .shutdown) }
    }
}
