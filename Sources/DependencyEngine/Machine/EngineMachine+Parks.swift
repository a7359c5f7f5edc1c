/// Parks and resumes manifolds on request. A manifold stays down while it is parked itself, or while one of its
/// prefixes is parked.
extension EngineMachine {
    /// Stops a manifold, and keeps it stopped until it is resumed.
    mutating func park(_ id: ManifoldID) {
        guard self.nodes[id].manifold != nil else { return }
        self.nodes[id].hasOwnPark = true
        self.keepParked(id)
    }

    mutating func park(prefix: String) {
        self.scopes.change(prefix) { $0.isParked = true }
        let ids = self.scopes.manifolds(under: prefix)
        // Cancel all delayed starts under this prefix before parking anything. A manifold may be delaying its start to
        // wait for a member of a group. Parking that member would end the wait, so the manifold would start, only to be
        // parked a moment later.
        for id in ids { self.endSettling(id) }
        for id in ids { self.keepParked(id) }
    }

    mutating func keepParked(_ id: ManifoldID) {
        guard self.nodes[id].hold != .parkedOnRequest else { return }
        self.endSettling(id)
        self.report(.parked, id, reason: self.parkReason(id) ?? "on request")
        self.requestStop(id, .parked)
        self.setHold(id, .parkedOnRequest)
        self.startDelayedDependents(id)
    }

    /// Explains why the manifold is parked, for example because its prefix is parked. Nil if `Engine.park` was simply
    /// called for this manifold.
    func parkReason(_ id: ManifoldID) -> String? {
        self.scopes.parkedPrefix(above: self.nodes[id].name).map(self.wording.text(ofParkedPrefix:))
            ?? self.parkReasons[id]
    }

    /// Allows a manifold to start again after it was parked or has failed, and resets its number of failures in a row.
    /// Does nothing if the manifold is running, or if its prefix is parked.
    mutating func resume(_ id: ManifoldID) {
        self.endHold(id)
        self.startIfPossible(id)
    }

    /// Resumes a parked prefix. Manifolds and nested prefixes that were also parked individually stay parked.
    mutating func resume(prefix: String) {
        self.scopes.change(prefix) { $0.isParked = false }
        let ids = self.scopes.manifolds(under: prefix).filter { !self.nodes[$0].hasOwnPark }
        // Unpark all manifolds before starting any. Otherwise, a manifold that needs a group would start without
        // waiting for members that are still parked.
        for id in ids { self.endHold(id) }
        for id in ids { self.startIfPossible(id) }
    }

    private mutating func endHold(_ id: ManifoldID) {
        guard self.nodes[id].manifold != nil, self.scopes.parkedPrefix(above: self.nodes[id].name) == nil else {
            return
        }
        let wasParked = self.nodes[id].hold != nil && self.nodes[id].retryAt == nil
        self.setHold(id, nil)
        self.endDelay(of: id)
        if !self.nodes[id].isRunning { self.nodes[id].failures.forgetLatest() }
        self.nodes[id].hasOwnPark = false
        self.parkReasons[id] = nil
        if wasParked { self.report(.resumed, id) }
    }

    /// Returns the message for a request that names a manifold or a prefix.
    func message(for request: OperatorRequest, name: String) throws(EngineError) -> EngineMessage {
        let ids = try self.manifolds(called: name)
        if request == .resume, let parked = self.scopes.parkedPrefix(above: name) {
            throw .parkedPrefix(parked, above: name)
        }
        return switch request {
        case .bounce where self.isPrefix(name): .bouncePrefix(name)
        case .park where self.isPrefix(name): .parkPrefix(name)
        case .resume where self.isPrefix(name) && self.scopes[name]?.isParked == true: .resumePrefix(name)
        default: .request(request, ids)
        }
    }
}
