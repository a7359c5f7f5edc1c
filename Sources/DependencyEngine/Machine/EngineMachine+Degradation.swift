/// A degraded worker keeps its state. Only reports, events and metrics show the condition.
extension EngineMachine {
    mutating func setDegradation(of id: ManifoldID, to reason: String?) {
        let wasDegraded = self.degradation(of: id) != nil
        self.nodes[id].degradation = self.nodes[id].isJob ? nil : reason
        if wasDegraded, reason == nil { self.report(.recovered, id) }
        if !wasDegraded { self.reportDegradation(of: id) }
    }

    /// Reports the event `degraded` if the worker is ready and degraded.
    mutating func reportDegradation(of id: ManifoldID) {
        if let reason = self.degradation(of: id) { self.report(.degraded, id, reason: reason) }
    }

    /// Whether a ready worker cannot serve, because its probe keeps failing; see `Manifold.probeInterval`.
    func failsProbe(_ id: ManifoldID) -> Bool {
        self.nodes[id].manifold?.probeInterval != nil && self.degradation(of: id) != nil
    }

    /// Why a ready worker is degraded, or why a leadership does not campaign. Nil for any other manifold.
    func degradation(of id: ManifoldID) -> String? {
        self.nodes[id].isReady ? self.nodes[id].degradation : self.abstention(of: id).map(self.text(ofAbstention:))
    }
}
