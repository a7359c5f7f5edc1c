import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities

/// Pings a controller, and closes the connection if the controller is silent for too long. Thread-safe.
///
/// The client sends at least one ping a minute, because controllers disconnect clients that send no pings. (Only user
/// accounts are exempt from that rule.) A client that waits for another holder's lease pings more often. It rarely
/// sends anything else, and would otherwise not notice a frozen controller.
///
/// While a program waits for a call, a `SilenceDetector` asks for further pings. It reports silence much sooner, but
/// its report only starts a search for another controller, and closes nothing.
final class Pinger: Sendable {
    private struct State {
        /// The values that were passed to `addLimit` and not yet removed, each with the number of callers that use it.
        var limits: [Duration: Int] = [:]
        /// The time for which the controller may stay silent, as it was when the next ping was scheduled. If `addLimit`
        /// receives a shorter time, the ping must be scheduled again.
        var plannedLimit = Pinger.defaultLimit
        var roundTrip: Duration
        var lastResponse = ContinuousClock.now
        var task: Task<Void, Never>?
        var detector: SilenceDetector
        var detectorTimer: (id: TimerID, deadline: Uptime)?
    }

    private static let defaultLimit = Duration.seconds(90)
    private static let closingDelay = Duration.seconds(10)
    private static let shortestTimeout = Duration.milliseconds(1_500)

    private let rpc: RPCClient
    private let loop: ClientLoop
    private let onTimeout: @Sendable () -> Void
    private let onSilenceChanged: @Sendable () -> Void
    private let state: Locked<State>

    /// Begins to send pings, until `stop` is called. `roundTrip` is the first estimate of how long the controller takes
    /// to answer a call. `onTimeout` is called if the connection should no longer be used, and `onSilenceChanged`
    /// whenever `isSilent` has changed.
    init(
        _ rpc: RPCClient,
        on loop: ClientLoop,
        roundTrip: Duration,
        onTimeout: @escaping @Sendable () -> Void,
        onSilenceChanged: @escaping @Sendable () -> Void
    ) {
        self.rpc = rpc
        self.loop = loop
        self.onTimeout = onTimeout
        self.onSilenceChanged = onSilenceChanged
        self.state = Locked(State(roundTrip: roundTrip, detector: SilenceDetector(roundTrip: roundTrip)))
        self.state.withLock { $0.task = loop.start { await self.run() } }
    }

    func stop() { self.state.withLock { $0.task.take() }?.cancel() }

    /// Records that the controller has answered a call. Any response shows that the controller works, even if it is too
    /// busy to answer a ping in time.
    func recordResponse() {
        let wasSilent = self.state.withLock { state in
            defer {
                state.detector.responded(now: .sinceBoot())
                self.setDetectorTimer(&state)
            }
            state.lastResponse = .now
            return state.detector.isSilent
        }
        if wasSilent { self.onSilenceChanged() }
    }

    func hasResponse(since time: ContinuousClock.Instant) -> Bool { self.state.withLock { $0.lastResponse > time } }

    /// Sends pings often enough to detect a controller that has been silent for `limit`. This lasts until `removeLimit`
    /// is called with the same value.
    func addLimit(_ limit: Duration) {
        let previous = self.state.withLock { state -> Task<Void, Never>? in
            state.limits[limit, default: 0] += 1
            guard limit < state.plannedLimit, state.task != nil else { return nil }
            state.plannedLimit = limit
            return exchange(&state.task, with: self.loop.start { await self.run() })
        }
        previous?.cancel()
    }

    func removeLimit(_ limit: Duration) {
        self.state.withLock { state in state.limits[limit] = state.limits[limit].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    // MARK: Pings while a program waits for a call

    var isSilent: Bool { self.state.withLock { $0.detector.isSilent } }

    func callBegan() {
        self.state.withLock { state in
            state.detector.callBegan(now: .sinceBoot())
            self.setDetectorTimer(&state)
        }
    }

    func callEnded() { self.state.withLock { $0.detector.callEnded() } }

    /// Sets the timer, unless it is already set for an earlier time. So most calls need no timer of their own.
    private func setDetectorTimer(_ state: inout State) {
        guard let deadline = state.detector.deadline else { return }
        if let timer = state.detectorTimer {
            guard deadline < timer.deadline else { return }
            self.loop.cancel(timer.id)
        }
        let id = self.loop.schedule(after: deadline - .sinceBoot()) { [weak self] in self?.checkDetector() }
        state.detectorTimer = (id, deadline)
    }

    private func checkDetector() {
        guard self.rpc.isOpen else { return }
        let action = self.state.withLock { state in
            state.detectorTimer = nil
            defer { self.setDetectorTimer(&state) }
            return state.detector.check(now: .sinceBoot())
        }
        switch action {
        case .ping: self.loop.start { _ = try? await self.ping(timeout: Self.closingDelay) }
        case .reportSilence: self.onSilenceChanged()
        case nil: break
        }
    }

    // MARK: Regular pings

    private func run() async {
        while self.rpc.isOpen {
            guard let isAlive = try? await self.pingWhenDue() else { return }
            guard !isAlive else { continue }
            self.onTimeout()
            // The controller is silent, but wait before closing the connection. The client may have sent lease
            // extensions on it, and even a late answer to an extension is useful.
            guard (try? await self.loop.sleep(for: Self.closingDelay)) != nil else { return }
            return await self.rpc.close()
        }
    }

    /// Waits until the next ping is due, and sends it. Returns whether the controller has answered the ping or any
    /// other call in time. Throws if the task is cancelled.
    private func pingWhenDue() async throws -> Bool {
        let (limit, roundTrip) = self.state.withLock { state in
            state.plannedLimit = min(state.limits.keys.min() ?? Self.defaultLimit, Self.defaultLimit)
            return (state.plannedLimit, state.roundTrip)
        }
        let timeout = max(limit / 3, Self.shortestTimeout)
        try await self.loop.sleep(for: limit - timeout)
        let start = ContinuousClock.now
        // Allow at least two round trips, so that a slow link is not mistaken for a frozen controller.
        guard try await self.ping(timeout: max(timeout, roundTrip * 2)) else { return self.hasResponse(since: start) }
        self.state.withLock { $0.roundTrip = .now - start }
        return true
    }

    /// Returns whether the controller has answered the ping in time. Throws if the task is cancelled.
    private func ping(timeout: Duration) async throws -> Bool {
        let start = ContinuousClock.now
        do {
            _ = try await self.rpc.call(facade: "Pinger", version: 1, method: "Ping", timeout: timeout)
        } catch is RPCCallError {
            return false
        } catch is RPCFailure {
            // An error response also shows that the controller works.
        }
        self.state.withLock { $0.detector.measured(roundTrip: .now - start) }
        self.recordResponse()
        return true
    }
}
