/// The rules for manifolds that start only on request. Until the request, such a manifold is parked with the reason
/// `requestReason`.
extension EngineMachine {
    private static let requestReason = "starts only on request"

    func isWaitingForRequest(_ id: ManifoldID) -> Bool { self.parkReasons[id] == Self.requestReason }

    mutating func waitForRequest(_ id: ManifoldID) {
        guard !self.nodes[id].hasOwnPark else { return }
        self.parkReasons[id] = Self.requestReason
        self.park(id)
    }

    /// The jobs that need a request that are requested but have not begun, among these manifolds and those that they
    /// wait for.
    func pendingJobs(among ids: [ManifoldID]) -> [ManifoldID] {
        var (found, work): (Set<ManifoldID>, [ManifoldID]) = ([], ids)
        while let id = work.popLast() {
            let node: MachineNode = self.nodes[id]
            guard node.needsRequestForEachRun, node.hold != .parkedOnRequest, !node.isRunning || node.isStandby,
                found.insert(id).inserted
            else { continue }
            work += node.inputs.filter(self.isMissing).map(\.provider)
        }
        return found.sorted()
    }

    /// Resumes a manifold at an operator's request. Also resumes the manifolds that it requires, directly or
    /// indirectly, if they start only on request.
    mutating func resumeWithInputs(_ id: ManifoldID) {
        if self.nodes[id].needsRequestForEachRun, self.nodes[id].isFinishedJob { self.bounce(id) }
        var work = [id]
        while let next = work.popLast() {
            self.resume(next)
            work += self.nodes[next].inputs.filter {
                $0.kind.isRequiredAtStart && self.isWaitingForRequest($0.provider)
            }
            .map(\.provider)
        }
    }
}
