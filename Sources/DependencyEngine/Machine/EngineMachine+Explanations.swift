extension EngineMachine {
    /// The number of levels that an explanation shows one by one. A deeper tree could overflow the stack, or exceed the
    /// limits of JSON parsers.
    static let deepestExplanation = 24

    package func explain(_ id: ManifoldID, now: Duration) -> Explanation {
        var seen: Set<ManifoldID> = []
        return self.explain(id, kind: nil, depth: 0, now: now, seen: &seen)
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
            explanation.reason = self.wording.text(ofParkedPrefix: parked)
        } else if self.scopes[prefix]?.isParked != true {
            let ids = self.scopes.manifolds(under: prefix)
            let missing = ids.filter { !self.nodes[$0].isReady }.sorted { self.nodes[$0].name < self.nodes[$1].name }
            var seen: Set<ManifoldID> = []
            let readyCount: Int = ids.count - missing.count - ids.count(where: self.failsProbe)
            explanation.state = missing.isEmpty ? .ready : .waiting
            explanation.reason = "\(readyCount) of \(ids.count) \(self.wording.nouns.worker)s are ready"
            let degraded = ids.compactMap { id in
                self.degradation(of: id).map {
                    "\(self.nodes[id].name): \(self.failsProbe(id) ? "failing" : "degraded"): \($0)"
                }
            }
            if let first = degraded.min() { explanation.reason += "; \(first)" }
            explanation.because = missing.map { self.explain($0, kind: .required, depth: 1, now: now, seen: &seen) }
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
        depth: Int,
        now: Duration,
        seen: inout Set<ManifoldID>
    ) -> Explanation {
        var explanation = self.explainState(of: id, kind: kind, now: now)
        guard seen.insert(id).inserted else { return explanation }
        explanation.because =
            depth < Self.deepestExplanation
            ? self.missingInputs(of: id).map { self.explain($0, kind: $1, depth: depth + 1, now: now, seen: &seen) }
            : self.rootCauses(below: id).map { self.explainState(of: $0, kind: $1, now: now) }
        return explanation
    }

    /// The inputs that are not available, each once, and the required ones first.
    private func missingInputs(of id: ManifoldID) -> [(id: ManifoldID, kind: InputKind)] {
        guard !self.nodes[id].isFinishedJob else { return [] }
        var listed: Set<ManifoldID> = []
        let missing = self.reportedInputs(id).filter { !self.isAvailable($0) }
        return (missing.filter { $0.kind.isRequiredAtStart } + missing.filter { !$0.kind.isRequiredAtStart })
            .filter { listed.insert($0.provider).inserted }
            .map { input in
                let isAwaited = input.isAwaited || input.kind == .after && !self.nodes[id].isRunning
                return (input.provider, isAwaited ? .required : input.kind)
            }
    }

    /// The root causes among the direct and indirect inputs; see `Explanation.rootCauses`. A cause has the kind
    /// `required` if only required inputs lead to it.
    private func rootCauses(below id: ManifoldID) -> [(id: ManifoldID, kind: InputKind)] {
        var (causes, seen) = ([(id: ManifoldID, kind: InputKind)](), Set([id]))
        let direct = self.missingInputs(of: id)
        var (required, others) = (
            direct.filter { $0.kind == .required }[...], direct.filter { $0.kind != .required }[...]
        )
        while let (next, kind) = required.popFirst() ?? others.popFirst() {
            guard seen.insert(next).inserted else { continue }
            let inputs = self.missingInputs(of: next)
            if self.manifoldState(next) == .parked || !inputs.contains(where: { $0.kind == .required }) {
                causes.append((next, kind))
            }
            for input in inputs {
                let kind = kind == .required ? input.kind : kind
                if kind == .required { required.append(input) } else { others.append((input.id, kind)) }
            }
        }
        return causes
    }

    private func explainState(of id: ManifoldID, kind: InputKind?, now: Duration) -> Explanation {
        let isDone = self.nodes[id].isFinishedJob
        return Explanation(
            name: self.nodes[id].name,
            kind: kind,
            state: self.manifoldState(id),
            reason: (self.reason(id, now: now) ?? (isDone ? "done" : "running")) + self.suggestion(for: id),
            origin: self.nodes[id].manifold?.origin,
            lastError: self.lastError(id, now: now),
            attempt: self.attempt(id, now: now),
            retryInMilliseconds: self.retryIn(id, now: now),
            because: []
        )
    }
}
