import DependencyEngine
import HoldfastResources
import Leases
import Utilities

// Delays bulk calls of extensions while many others are in flight; see `ExtensionWindow`.

extension LeaseManagerWorker {
    /// Sends a registered call. A bulk call of extensions can instead wait for up to three quarters of its time-out.
    func sendOrDelay(_ call: PendingCall) {
        guard call.bulkExtensions > 0 else { return call.proceed() }
        let now = self.now
        // A call can wait only if the periodic check can reject it before its deadline.
        let lastQuarter = (call.deadline - now) / 4
        let mayWait = lastQuarter > Self.checkInterval && !self.calls.hasSpaceForExtensions
        let expiry = mayWait ? now + self.shortestRemainingTime(of: call.operations) : now
        switch self.calls.addExtensions(of: call, leaseExpiry: expiry, rejectAt: call.deadline - lastQuarter, now: now)
        {
        case .send: call.proceed()
        case .reject: self.reject(call)
        case .wait, nil: break
        }
    }

    /// Makes this worker's task send waiting calls if the window has space for them.
    func scheduleWaitingExtensions() {
        guard self.calls.canSendWaitingExtensions else { return }
        self.windowTimer.arm(self.now) { [weak self] in self?.sendWaitingExtensions() }
    }

    /// Sends the waiting calls that have become urgent, and rejects those that have waited too long. Call this on this worker's task.
    func checkWaitingExtensions(now: Uptime) {
        self.sendWaitingExtensions()
        for call in self.calls.waitingCalls({ $0.overdue(now: now) }) { self.reject(call) }
    }

    private func sendWaitingExtensions() {
        let now = self.now
        for call in self.calls.waitingCalls({ $0.takeSendable(now: now) }) { call.proceed() }
    }

    private func reject(_ call: PendingCall) {
        // Without a leader, the cause is not an overload, and the client should try another controller.
        guard self.routing.state().state.route != nil else { return call.finish(.tryAgain) }
        self.calls.count { $0.rejectedLocally += UInt64(call.bulkExtensions) }
        call.finish(.overloaded)
    }

    /// Returns the time until one of the leases expires, according to the local replica. A lease that the client does not hold
    /// there counts as expired, because the replica may lack a recent claim. Returns zero if Raft is not running.
    private func shortestRemainingTime(of operations: [LeaseOperation]) -> Duration {
        let remaining = self.routing.raft.current?.read { state in
            operations.map { state.remainingMilliseconds(ofLeaseExtendedBy: $0) ?? 0 }.min()
        }
        return .milliseconds(Int64(clamping: remaining ?? 0))
    }
}
