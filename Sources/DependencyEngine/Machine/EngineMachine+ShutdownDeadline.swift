/// The steps that keep a shutdown within `EngineConfiguration.shutdownDeadline`.
struct ShutdownSteps: Sendable {
    enum Step: Sendable {
        /// Cancel the workers that are slow to stop, and give the next ones less time.
        case hurry
        /// Abandon the workers that are left, so that leases are released and the outermost workers stop.
        case stopLast
        case end
    }

    /// The steps that have not happened yet.
    var pending: [(at: Duration, step: Step)] = []
    /// Whether the first step has happened.
    var isHurried = false

    init() {}

    init(limit: Duration, now: Duration) {
        let (end, reserve) = (now + limit, min(limit / 5, .seconds(5)))
        self.pending = [(end - reserve * 2, .hurry), (end - reserve, .stopLast), (end, .end)]
    }
}

extension EngineMachine {
    /// Shortens a worker's time to stop in a hurried shutdown, so that the workers that wait for it get some time too.
    func timeToStop(_ id: ManifoldID, atMost time: Duration) -> Duration {
        guard self.shutdown.steps.isHurried, let next = self.shutdown.steps.pending.first,
            !self.shutdown.last.contains(id)
        else { return time }
        return min(time, (next.at - self.now) / 2)
    }

    mutating func takeShutdownStep() {
        self.shutdown.steps.isHurried = true
        let others = self.nodes.indices.filter { !self.shutdown.last.contains($0) }
        switch self.shutdown.steps.pending.removeFirst().step {
        case .hurry:
            self.stopAll()
            for id in others {
                self.cancelLoans(of: id)
                guard case .stopping(_, let stop) = self.nodes[id].state, stop.progress == .requested else { continue }
                self.cancelSlowStop(id)
            }
        case .stopLast:
            // A holder needs its inputs to release its lease. It keeps the lease if covered work was abandoned.
            let spared = self.withInputs(others.filter { self.nodes[$0].hasInstance && self.nodes[$0].hasHeldPermit })
            for id in others { self.abandonLoans(of: id) }
            self.abandonAll(others.filter { !spared.contains($0) })
            for id in others where spared.contains(id) { self.makeStopUrgent(id) }
            self.stopLast()
        case .end: self.abandonAll(Array(self.nodes.indices))
        }
    }
}
