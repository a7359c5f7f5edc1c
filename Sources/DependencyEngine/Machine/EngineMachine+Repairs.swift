import HoldfastUtilities

/// A *repair* is a change that may have removed the cause of a failure, such as an input that has restarted. It ends
/// the delay or the park that has followed the failure. A returning lease is no repair, because the engine itself
/// gives up the lease when the workers fail.
extension EngineMachine {
    /// Records whether a ready worker stops only because it loses or gets a lease.
    mutating func noteCause(ofStop id: ManifoldID, _ reason: StopReason) {
        guard self.nodes[id].isReady else { return }
        self.nodes[id].permit.causedStop =
            switch reason {
            case .inputStopped(let input): self.nodes[input].followsPermit
            case .optionalInputsChanged:
                self.nodes[id].inputs.allSatisfy {
                    $0.kind != .optional || $0.generation == self.readyGeneration($0.provider)
                        || self.nodes[$0.provider].followsPermit
                }
            default: false
            }
    }

    /// Whether `provider` has restarted only because of a lease under which `id` has run before. The loss of the lease
    /// is still news for a manifold that can run without it.
    func returnsPermit(_ provider: ManifoldID, to id: ManifoldID) -> Bool {
        guard self.nodes[provider].followsPermit, !self.nodes[id].permit.tenures.isEmpty else { return false }
        return self.nodes[provider].isLeadership || !self.nodes[provider].permit.tenures.isEmpty
            || !self.hasRequiredInputs(id)
    }

    /// Allows a manifold to start again, unless an operator has parked it or its delay is fixed.
    ///
    /// This does not reset the number of failures. Otherwise, the delay would never grow for a manifold whose input
    /// restarts often.
    mutating func repair(_ id: ManifoldID) {
        var work: [ManifoldID] = [id]
        while let next = work.popLast() {
            switch self.nodes[next].hold {
            case .parkedOnRequest, .backingOff(_, isFixed: true), nil: break
            case .backingOff, .parkedByVerdict, .failedTooOften: self.setHold(next, nil)
            }
            if self.schedule(of: next) != nil { self.schedules[self.nodes[next].name]?.endDelay(now: self.now) }
            // This manifold cannot become ready before the lease returns, and the campaign waits for its dependents. So
            // pass the repair on now.
            guard !self.nodes[next].isReady, !self.nodes[next].isLeadership,
                exchange(&self.nodes[next].permit.causedStop, with: false)
            else { continue }
            work += self.nodes[next].dependents.filter { self.nodes[$0.manifold].inputs[$0.input].kind == .required }
                .map(\.manifold)
        }
    }

    /// Ends any delay of a manifold at an operator's request, and counts that as a repair of the manifold.
    mutating func endDelay(of id: ManifoldID) {
        guard !self.nodes[id].isRunning, self.nodes[id].hold == nil || self.nodes[id].retryAt != nil else { return }
        self.setHold(id, nil)
        if self.schedule(of: id) != nil { self.schedules[self.nodes[id].name]?.notBefore = .zero }
        self.repair(id)
        // A leadership can be waiting for the delay of a worker that has ended with its tenure.
        for leadership in self.leaderChecks.leaderships.sorted()
        where self.nodes[leadership].permit.hasSteppedDown && self.nodes[leadership].retryAt != nil {
            if self.allUsers(of: [leadership], isFollowed: { _ in true })[id] != nil { self.setHold(leadership, nil) }
        }
    }
}
