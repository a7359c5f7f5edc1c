import HoldfastUtilities

/// A lease that this process holds and extends. Thread-safe.
public final class HeldLease: Sendable {
    /// The properties of a held lease that can change.
    package struct Status: Sendable, Hashable {
        package var safeUntil: ContinuousClock.Instant
        /// For a lease in a session, the session's version at the time when the cluster last confirmed the lease. The
        /// version increases whenever the session loses a lease; see `Grant.sessionVersion`.
        var sessionVersion: Int64
        /// Why the process must not use the lease any more. Nil while the process may use it.
        package var endReason: String?
        /// Whether the lease has ended against the will of its holder.
        package var wasLost = false
        package var isRevoked = false
        /// Whether the lease has ended only because it is about to expire, which means that less than `grace` is left
        /// until `safeUntil`. The program must then stop, but no other holder can get the lease before `safeUntil`.
        var isInGracePeriod = false
        /// Why the client cannot log in. Nil if no log-in has failed since the latest extension.
        var logInFailure: String?
        /// Whether a worker has called `release()` on the lease of a leadership.
        var hasResigned = false
    }

    private struct State {
        var status: Status
        var observers: [Int: @Sendable () -> Void] = [:]
        var timer: TimerID?
        var lastObserver = 0
        var belongsToEngine = false
    }

    /// The lease.
    public let lease: Lease
    /// The name of the holder.
    public let holder: String
    /// A random text. It distinguishes this holder from other programs, and other calls of `withLease`, that use the
    /// same name.
    ///
    /// Outside a session or a plugin, it includes a private part that the cluster never shows. Any program that has the
    /// whole text can release the lease, so do not log it.
    public let instance: String
    /// The fencing token. Send it with every request to the resource that the lease protects. The resource should store
    /// the largest token that it has received, and reject requests with a smaller one.
    public let token: UInt64
    /// The time that the program has to stop its work. If the lease cannot be extended, `untilLost()` returns this long
    /// before `safeUntil`.
    public let grace: Duration
    /// The duration for which the lease, or its session, is claimed and extended.
    package let duration: Duration
    private let state: Locked<State>
    private let context: HoldingContext
    /// Revokes the lease. The duration is the longest time to wait for the revoke.
    private let revoke: @Sendable (HeldLease, Duration) async -> Bool
    /// Stops the extensions of this lease. Nil for a lease in a session, because the client extends only the session.
    private let stopExtending: (@Sendable () -> Void)?

    init(
        _ claim: ClaimRequest,
        token: UInt64,
        _ status: Status,
        grace: Duration,
        context: HoldingContext,
        stopExtending: (@Sendable () -> Void)? = nil,
        revoke: @escaping @Sendable (HeldLease, Duration) async -> Bool
    ) {
        self.lease = claim.lease
        self.holder = claim.holder
        self.instance = claim.instance ?? ""
        self.token = token
        self.grace = grace
        self.duration = claim.duration
        self.state = Locked(State(status: status))
        self.context = context
        self.revoke = revoke
        self.stopExtending = stopExtending
        context.monitor.acquired(self)
    }

    package var status: Status { self.state.withLock { $0.status } }

    /// The process can rely on the lease until this time, unless the lease is lost earlier (see `isSafe`). Extensions
    /// make this time later.
    public var safeUntil: ContinuousClock.Instant { self.status.safeUntil }

    /// Whether the process can rely on the lease now. If you begin an action now, it can still take effect after the
    /// lease was lost. Only the fencing token protects the resource against that.
    public var isSafe: Bool {
        let status = self.status
        return status.endReason == nil && .now < status.safeUntil
    }

    /// Whether an operator has revoked the lease, or a candidate with a higher priority has requested it. The lease
    /// cannot be extended any more. Finish your work before `safeUntil`. `untilRequested()` waits for this.
    public var isRevoked: Bool { self.status.isRevoked }

    /// Waits until the process must stop using the lease, and returns the reason.
    ///
    /// If the lease cannot be extended, this method returns `grace` before `safeUntil`. After a forced revoke, it
    /// returns immediately. Call `release()` when your work has ended.
    ///
    /// - Throws: `CancellationError`.
    @discardableResult
    public func untilLost() async throws -> String {
        self.endWhenUnsafe()
        for await _ in self.changes() { if let reason = self.status.endReason { return reason } }
        throw CancellationError()
    }

    /// Waits until an operator or a candidate with a higher priority requests the lease, and returns the reason.
    ///
    /// Finish your work then and release the lease, so that the next holder does not have to wait until it expires.
    /// This method also returns whenever `untilLost()` does.
    ///
    /// - Throws: `CancellationError`.
    @discardableResult
    public func untilRequested() async throws -> String {
        self.endWhenUnsafe()
        for await _ in self.changes() { if let reason = self.reasonToHandOver { return reason } }
        throw CancellationError()
    }

    /// Why the holder should stop: the lease has ended, or an operator or a candidate has requested it. Nil if the
    /// holder can continue.
    package var reasonToHandOver: String? {
        let status = self.status
        return status.endReason
            ?? (status.hasResigned ? Self.releaseReason : status.isRevoked ? self.expiryReason : nil)
    }

    private static let releaseReason = "it was released"

    /// Leaves the release to an engine, which first stops the work that the lease covers.
    package func entrustToEngine() { self.state.withLock { $0.belongsToEngine = true } }

    /// Stops extending the lease and revokes it, so that others can claim it.
    ///
    /// This also works in a cancelled task, and takes at most 5 s.
    ///
    /// If an engine's leadership provides the lease, this method only asks for the end of the tenure, and returns true
    /// at once. The engine stops the workers that need the lease, revokes it, and waits for it again.
    ///
    /// - Returns: false if no controller has answered in time. The client then keeps trying in the background.
    @discardableResult
    public func release() async -> Bool {
        guard self.state.withLock({ $0.belongsToEngine }) else { return await self.releaseNow() }
        self.change { $0.hasResigned = true }
        return true
    }

    /// Revokes the lease at once. Unlike `release()`, this does not leave the revoke to an engine.
    @discardableResult
    func releaseNow() async -> Bool {
        // Wait for the revoke only as long as the lease would last anyway, but for at least 1 s and at most
        // `defaultTimeout`.
        await self.release(within: min(max(self.safeUntil - .now, .seconds(1)), LeaseClient.defaultTimeout))
    }

    /// Does the same as `release()`, but waits for up to `limit`. Can be called again to continue waiting.
    package func release(within limit: Duration) async -> Bool {
        self.stopUsing()
        return await self.revoke(self, limit)
    }

    /// Tells all users of the lease to stop. The client still extends the lease until it is released.
    package func stopUsing() { self.end(because: Self.releaseReason, isLoss: false) }

    /// Gives up the lease without revoking it now, so that no other holder gets the lease before `safeUntil`.
    package func letExpire() {
        self.stopUsing()
        if let stopExtending = self.stopExtending { return stopExtending() }
        // This lease belongs to a session, so it does not expire by itself while the session lasts. Revoke the lease
        // instead, as soon as `safeUntil` has passed.
        let loop = self.context.loop
        loop.schedule(after: self.safeUntil.timeLeft) { loop.start { await self.releaseNow() } }
    }

    /// The reason to report if the lease is lost because `safeUntil` passes.
    package var expiryReason: String {
        let status = self.status
        if status.isRevoked { return "an operator or a candidate with a higher priority has requested it" }
        return "it could not be extended in time" + (status.logInFailure.map { ", because \($0)" } ?? "")
    }

    /// Runs `body`, and cancels it if the lease is lost. Releases the lease after `body` has returned.
    ///
    /// - Parameter obeysRequests: whether to cancel `body` also when an operator or a candidate with a higher priority
    ///   requests the lease.
    package func run<Value: Sendable>(
        obeysRequests: Bool = false,
        _ body: @escaping @Sendable (HeldLease) async throws -> Value
    ) async throws
        -> Value
    {
        self.endWhenUnsafe()
        let stopReason = { @Sendable in obeysRequests ? self.reasonToHandOver : self.status.endReason }
        let task = Task {
            // In a busy program, this task may start so late that the lease is already lost. Do not run `body` then.
            self.endIfUnsafe()
            guard self.status.endReason == nil else { throw CancellationError() }
            // Check the time again after `body`, because the timer that ends the lease can be late, for example if the
            // process was suspended.
            defer { self.endIfUnsafe() }
            return try await body(self)
        }
        let observer = self.observe { if stopReason() != nil { task.cancel() } }
        let result = await withTaskCancellationHandler {
            await task.result
        } onCancel: {
            task.cancel()
        }
        self.removeObserver(observer)
        let lossReason = stopReason()
        if let lossReason { self.end(because: lossReason, isLoss: false) }
        await self.release()
        guard let lossReason else { return try result.get() }
        let lost = self.lease.namespace == "session" ? "session of \(self.holder)" : "lease \(self.lease)"
        throw LeaseClientError(.leaseLost, "the \(lost) was lost: \(lossReason)")
    }

    // MARK: Changes

    /// Returns a stream with one element now, and another one whenever `status` has changed.
    package func changes() -> AsyncStream<Void> {
        AsyncStream(bufferingPolicy: .bufferingNewest(1)) { continuation in
            let observer = self.observe { continuation.yield() }
            continuation.onTermination = { [weak self] _ in self?.removeObserver(observer) }
        }
    }

    /// Calls `observer` now, and whenever `status` has changed. Returns a number for `removeObserver`.
    func observe(_ observer: @escaping @Sendable () -> Void) -> Int {
        defer { observer() }
        return self.state.withLock { state in
            state.lastObserver += 1
            state.observers[state.lastObserver] = observer
            return state.lastObserver
        }
    }

    func removeObserver(_ number: Int) { _ = self.state.withLock { $0.observers.removeValue(forKey: number) } }

    /// Sets a timer that marks the lease as lost `grace` before `safeUntil`. The timer calls this method again, because
    /// an extension may have moved `safeUntil` in the meantime.
    private func endWhenUnsafe() {
        let isUnsafe = self.state.withLock { state in
            state.timer.take().map(ClientLoop.deadlines.cancel)
            let timeLeft = state.status.safeUntil - self.grace - .now
            guard state.status.endReason == nil, timeLeft > .zero else { return true }
            state.timer = ClientLoop.deadlines.schedule(after: timeLeft) { self.endWhenUnsafe() }
            return false
        }
        if isUnsafe { self.beginGracePeriod() }
    }

    private func endIfUnsafe() { if self.safeUntil - self.grace <= .now { self.beginGracePeriod() } }

    private func beginGracePeriod() { self.end(because: self.expiryReason, keepsSafeTime: true) }

    func markRevoked() { self.change { $0.isRevoked = true } }

    func recordLogInFailure(_ message: String) { self.change { $0.logInFailure = message } }

    /// Records that the cluster has confirmed the lease, so that it is safe to use until `safeUntil`. `version` is the
    /// version that the lease's session had at that moment.
    func extend(until safeUntil: ContinuousClock.Instant, version: Int64) {
        self.change { status in
            status.safeUntil = max(status.safeUntil, safeUntil)
            status.sessionVersion = max(status.sessionVersion, version)
            status.logInFailure = nil
        }
    }

    func end(because reason: String, isLoss: Bool = true, keepsSafeTime: Bool = false) {
        var isFirst = false
        self.change { status in
            isFirst = status.endReason == nil
            if isFirst { status.endReason = reason }
            if isLoss { status.wasLost = true }
            status.isInGracePeriod = keepsSafeTime && (isFirst || status.isInGracePeriod)
        }
        if isFirst { self.context.monitor.ended(self, lossReason: isLoss ? reason : nil) }
    }

    private func change(_ body: (inout Status) -> Void) {
        let observers = self.state.withLock { state in
            body(&state.status)
            if state.status.endReason != nil { state.timer.take().map(ClientLoop.deadlines.cancel) }
            return state.observers.values
        }
        for observer in observers { observer() }
    }
}
