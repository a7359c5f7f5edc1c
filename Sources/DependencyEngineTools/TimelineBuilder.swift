import DependencyEngine

/// Creates a timeline from the transitions (changes of state) that the engine has stored.
struct TimelineBuilder {
    private let machine: EngineMachine
    private let transitions: [TransitionHistory.Transition]
    /// For each manifold, the indices of its transitions in `transitions`.
    private var indices: [ManifoldID: [Int]] = [:]

    init(_ machine: EngineMachine) {
        self.machine = machine
        self.transitions = machine.history.transitions
        for (index, transition) in self.transitions.enumerated() {
            self.indices[transition.manifold, default: []].append(index)
        }
    }

    func timeline(now: Duration) -> Timeline {
        let history = self.machine.history
        let started = self.machine.nodes.indices
            .compactMap { id in history[id].firstStart.map { (at: $0, name: self.machine.nodes[id].name, id: id) } }
            .sorted { ($0.at, $0.name) < ($1.at, $1.name) }
        let rows = started.map { self.row($0.id) }
        let blame = started.compactMap { item in
            self.startDuration(item.id, now: now).map {
                Timeline.Blame(name: item.name, startTook: $0.roundedMilliseconds)
            }
        }
        return Timeline(
            now: now.roundedMilliseconds,
            runAt: history.runAt?.roundedMilliseconds,
            startSettled: self.firstStartEnd?.roundedMilliseconds,
            rows: rows,
            start: self.firstStart(),
            bounce: self.lastRestart(),
            blame: blame.sorted { ($1.startTook, $0.name) < ($0.startTook, $1.name) },
            forgotten: history.forgottenCount
        )
    }

    /// How long the last start of a manifold took, or how long the current one has taken so far.
    private func startDuration(_ id: ManifoldID, now: Duration) -> Duration? {
        let times = self.machine.history[id]
        switch self.machine.nodes[id].phase {
        case .starting, .started:
            return self.machine.nodes[id].isStopRequested ? nil : times.lastChangeBegan.map { now - $0 }
        case .ready, nil: return times.startDuration
        }
    }

    /// When the first start of the engine was complete.
    ///
    /// Some workers become ready later than the others. Such a worker belongs to the first start if it was ready at
    /// most a minute after the others, or took at most twice as long as they did. Workers that are ready even later
    /// usually wait for something outside the program, such as the end of another process. Manifolds that were
    /// installed later do not belong to the first start.
    private var firstStartEnd: Duration? {
        let history = self.machine.history
        guard let settled = history.firstSettledAt, let run = history.runAt else { return nil }
        let later = self.machine.nodes.indices.compactMap { id -> (start: Duration, ready: Duration)? in
            guard let start = history[id].firstStart, let ready = history[id].firstReady else { return nil }
            return ready > settled ? (start, ready) : nil
        }
        var end = settled
        for next in later.sorted(by: { $0.ready < $1.ready }) where next.start - end <= .seconds(1) {
            guard next.ready - end <= max(.seconds(60), end - run) else { break }
            end = next.ready
        }
        return end
    }

    private func row(_ id: ManifoldID) -> Timeline.Row {
        let times = self.machine.history[id]
        var row = Timeline.Row(
            name: self.machine.nodes[id].name,
            state: self.machine.manifoldState(id),
            spans: [],
            marks: [],
            firstBegan: times.firstStart?.roundedMilliseconds,
            firstReady: times.firstReady?.roundedMilliseconds,
            startTook: times.startDuration?.roundedMilliseconds,
            stopTook: times.stopDuration?.roundedMilliseconds
        )
        var tracker = StateTracker()
        for transition in (self.indices[id] ?? []).map({ self.transitions[$0] }) {
            let at = transition.at.roundedMilliseconds
            if row.spans.isEmpty, tracker.state == .waiting,
                [.stopping, .failed, .bounced].contains(transition.kind)
            {
                // The manifold's earlier transitions are no longer stored. A manifold that stops or fails was usually
                // ready before, so show it as ready from the oldest stored time on.
                let begin = self.transitions[0].at.roundedMilliseconds
                row.spans.append(.init(state: .ready, begin: begin, generation: transition.generation))
            }
            let previous = tracker.state
            tracker.apply(transition.kind, willRetry: transition.willRetry)
            if [.failed, .bounced, .abandoned].contains(transition.kind) {
                row.marks.append(Timeline.Mark(kind: transition.kind, at: at))
            }
            guard tracker.state != previous || transition.kind == .starting else { continue }
            if let last = row.spans.indices.last, row.spans[last].end == nil {
                row.spans[last].end = at
                if row.spans[last].begin == at { row.spans.removeLast() }
            }
            if tracker.state != .waiting {
                row.spans.append(.init(state: tracker.state, begin: at, generation: transition.generation))
            }
        }
        if self.indices[id] == nil, case .ready(let since)? = self.machine.nodes[id].phase {
            let generation = self.machine.nodes[id].generation
            row.spans = [.init(state: .ready, begin: since.roundedMilliseconds, generation: generation)]
        }
        return row
    }
}

// MARK: Critical chains

extension TimelineBuilder {
    /// Returns the steps that determined how long the first start took.
    ///
    /// The search goes backwards. It begins with the manifold that was ready last, continues with the input that this
    /// manifold waited for, and so on.
    private func firstStart() -> Timeline.Chain? {
        let history = self.machine.history
        func lastReady(_ ids: some Sequence<ManifoldID>, until end: Duration?) -> ManifoldID? {
            var last: (id: ManifoldID, at: Duration)?
            for id in ids {
                guard let ready = history[id].firstReady, ready <= end ?? ready else { continue }
                if last.map({ $0.at <= ready }) ?? true { last = (id, ready) }
            }
            return last?.id
        }
        var steps: [Timeline.Chain.Step] = []
        var next = lastReady(self.machine.nodes.indices, until: self.firstStartEnd)
        while let id = next, steps.count <= self.machine.nodes.count {
            guard let start = history[id].firstStart, let ready = history[id].firstReady else { break }
            steps.append(self.step(id, .starting, start, ready))
            next = lastReady(self.providers(of: id), until: start)
        }
        return steps.isEmpty ? nil : Timeline.Chain(steps: steps.reversed())
    }

    /// Returns the steps that determined how long the last restart took.
    ///
    /// The search goes backwards, from the last manifold that was ready again to the cause of the restart.
    private func lastRestart() -> Timeline.Chain? {
        var next = self.transitions.lastIndex { $0.kind == .ready && $0.generation > 1 }
        var steps: [Timeline.Chain.Step] = []
        while let index = next, steps.count < 1_000 {
            next = self.transitions[index].kind == .ready ? self.addStart(index, &steps) : self.addStop(index, &steps)
        }
        return steps.isEmpty ? nil : Timeline.Chain(steps: steps.reversed())
    }

    /// Adds a start to `steps`. If the manifold had waited for a restart delay before it, adds this delay too.
    ///
    /// - Parameter end: The index of the transition with which the manifold became ready.
    /// - Returns: The index of the earlier transition that made this start possible. Nil if the chain begins here.
    private func addStart(_ end: Int, _ steps: inout [Timeline.Chain.Step]) -> Int? {
        let id = self.transitions[end].manifold
        guard let start = self.last(of: id, before: end, where: { $0.kind == .starting }) else { return nil }
        let at = self.transitions[start].at
        steps.append(self.step(id, .starting, at, self.transitions[end].at))
        guard let ownEnd = self.last(of: id, before: start, where: \.isEnd) else { return nil }
        let provided = self.providers(of: id).compactMap { self.last(of: $0, before: start) { $0.kind == .ready } }
        // Find the dependents that this start has waited for. A manifold can start again only after the workers that
        // used its previous output have ended. So a dependent that ended exactly at the time of the start has delayed
        // it.
        let released = self.machine.nodes[id].dependents
            .compactMap { self.last(of: $0.manifold, before: start, where: \.isEnd) }
            .filter { self.transitions[$0].at == at }
        if let cause = (provided + released).max(), cause > ownEnd { return cause }
        let failure = self.last(of: id, before: start, where: \.willRetry)
        let hasBackedOff = failure.map { self.transitions[$0].generation == self.transitions[start].generation - 1 }
        if hasBackedOff == true, self.transitions[ownEnd].at < at {
            steps.append(self.step(id, .backingOff, self.transitions[ownEnd].at, at))
        }
        return self.transitions[ownEnd].kind == .stopped ? ownEnd : nil
    }

    /// Adds a stop to `steps`. `end` is the index of the transition with which the stop ended.
    ///
    /// The workers that used the output of this manifold had to end before this stop. Returns the index of the
    /// transition with which the last of these workers ended, or nil if there was none.
    private func addStop(_ end: Int, _ steps: inout [Timeline.Chain.Step]) -> Int? {
        let id = self.transitions[end].manifold
        guard let request = self.last(of: id, before: end, where: { $0.kind == .stopping }) else { return nil }
        let at = self.transitions[request].at
        steps.append(self.step(id, .stopping, at, self.transitions[end].at))
        return self.machine.nodes[id].dependents
            .compactMap { self.last(of: $0.manifold, before: request) { $0.kind == .stopped } }
            .filter { self.transitions[$0].at == at }
            .max()
    }

    private func last(
        of id: ManifoldID,
        before index: Int,
        where condition: (TransitionHistory.Transition) -> Bool
    ) -> Int? {
        self.indices[id]?.last { $0 < index && condition(self.transitions[$0]) }
    }

    private func providers(of id: ManifoldID) -> [ManifoldID] {
        self.machine.nodes[id].inputs.filter { $0.kind != .deferred }.map(\.provider)
    }

    private func step(_ id: ManifoldID, _ state: ManifoldState, _ begin: Duration, _ end: Duration)
        -> Timeline.Chain.Step
    {
        Timeline.Chain.Step(
            name: self.machine.nodes[id].name,
            state: state,
            begin: begin.roundedMilliseconds,
            end: end.roundedMilliseconds
        )
    }
}

extension TransitionHistory.Transition {
    /// Whether a worker or start function ends with this transition, or must end because of it. For example, the engine
    /// may report `failed` first and then stop the worker.
    fileprivate var isEnd: Bool { [.stopped, .failed, .bounced, .abandoned].contains(self.kind) }
}
