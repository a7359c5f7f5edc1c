import HoldfastUtilities

/// A worker, a loan or a probe that works under a permit.
protocol Covered: AnyObject, Sendable {
    var engine: EngineRunner { get }
    /// What messages call this work.
    var title: String { get }
    /// The worker that has crashed the process if this work outlasts the permit.
    var responsibleWorker: String? { get }
    /// False if this work only waits for other covered work, or for processes, which have their own rules.
    var isSwiftCode: Bool { get }
    /// Whether this work gets no time to stop by itself after the loss of the permit.
    var endsAtOnce: Bool { get }

    /// Asks the engine to cancel this work.
    func permitWasLost()
}

extension Covered {
    var endsAtOnce: Bool { false }
}

extension WorkerHandle: Covered {
    var endsAtOnce: Bool { self.manifold.form == .periodic }
    var title: String { "the worker \(self.log.manifold)" }
    var responsibleWorker: String? { self.log.manifold }

    var isSwiftCode: Bool {
        let worker = self.started?.worker
        if self.manifold.isExternal || worker is any GuardedWorker || worker is any StandbyWorker { return false }
        // The loans of this worker answer for themselves.
        return self.tasks.state.withLock {
            $0.ownCoverage == nil && $0.endingWorkCount == 0 && $0.activityCount > $0.loanCount
        }
    }

    func permitWasLost() {
        self.cancelProbe()
        // Cancelling a worker that runs an external program would kill the program before the end of its grace period.
        if !(self.started?.worker is any GuardedWorker) { self.sendUnlessEnded(.lostPermit) }
    }
}

/// One call of a holder's own probe. The holder waits for it before it gives up its permit.
final class HolderProbe: Covered {
    private let holder: WorkerHandle

    init(of holder: WorkerHandle) { self.holder = holder }

    var engine: EngineRunner { self.holder.engine }
    var title: String { "the probe of \(self.holder.log.manifold)" }
    var responsibleWorker: String? { self.holder.log.manifold }

    var isSwiftCode: Bool {
        !self.holder.manifold.isExternal && self.holder.tasks.state.withLock { $0.endingWorkCount == 0 }
    }

    func permitWasLost() { self.holder.cancelProbe() }
}
