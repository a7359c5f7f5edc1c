extension EngineMachine {
    package func explain(_ id: ManifoldID, now: Duration) -> Explanation {
        var seen: Set<ManifoldID> = []
        return self.explain(id, kind: nil, now: now, seen: &seen)
    }

    /// Explains a prefix as if it were a manifold that requires all manifolds under it.
    func explain(prefix: String, now: Duration) -> Explanation {
        var explanation = Explanation(
            name: prefix,
            state: .parked,
            reason: self.text(of: .parked),
            attempt: 1,
            because: []
        )
        if let parked = self.scopes.parkedPrefix(above: prefix) {
            explanation.reason = "its prefix \(parked) is parked"
        } else if self.scopes[prefix]?.isParked != true {
            let ids = self.scopes.manifolds(under: prefix)
            let missing = ids.filter { !self.nodes[$0].isReady }.sorted { self.nodes[$0].name < self.nodes[$1].name }
            var seen: Set<ManifoldID> = []
            explanation.state = missing.isEmpty ? .ready : .waiting
            explanation.reason = "\(ids.count - missing.count) of \(ids.count) workers are ready"
            let degraded = ids.compactMap { id in
                self.degradation(of: id).map { "\(self.nodes[id].name): degraded: \($0)" }
            }
            if let first = degraded.min() { explanation.reason += "; \(first)" }
            explanation.because = missing.map { self.explain($0, kind: .required, now: now, seen: &seen) }
        }
        return explanation
    }

    /// If the manifold is not installed, returns a text that suggests a similar installed name. Otherwise, or if no
    /// name is similar, returns an empty text.
    private func suggestion(for id: ManifoldID) -> String {
        guard self.nodes[id].manifold == nil else { return "" }
        return self.similarName(to: self.nodes[id].name).map { "; did you mean \($0)?" } ?? ""
    }

    /// Explains the state of a manifold and of its inputs that are not available. `seen` contains the manifolds that
    /// were already explained. If one of them occurs again, its inputs are left out. Otherwise, a cycle of deferred
    /// inputs would cause an endless recursion.
    private func explain(
        _ id: ManifoldID,
        kind: InputKind?,
        now: Duration,
        seen: inout Set<ManifoldID>
    ) -> Explanation {
        var causes: [Explanation] = []
        let isDone = self.nodes[id].isFinishedJob
        if seen.insert(id).inserted, !isDone {
            var listed: Set<ManifoldID> = []
            let missing = self.reportedInputs(id).filter { !self.isAvailable($0) }
            for input in missing.filter({ $0.kind.isRequiredAtStart }) + missing.filter({ !$0.kind.isRequiredAtStart })
            where listed.insert(input.provider).inserted {
                let isAwaited = input.isAwaited || input.kind == .after && !self.nodes[id].isRunning
                causes.append(
                    self.explain(input.provider, kind: isAwaited ? .required : input.kind, now: now, seen: &seen)
                )
            }
        }
        return Explanation(
            name: self.nodes[id].name,
            kind: kind,
            state: self.manifoldState(id),
            reason: (self.reason(id, now: now) ?? (isDone ? "done" : "running")) + self.suggestion(for: id),
            origin: self.nodes[id].manifold?.origin,
            lastError: self.lastError(id, now: now),
            attempt: self.attempt(id, now: now),
            retryInMilliseconds: self.retryIn(id, now: now),
            because: causes
        )
    }
}
