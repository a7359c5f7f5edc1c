import HoldfastRPC
import HoldfastUtilities

/// Pings a controller, and closes the connection if the controller is silent for too long. Thread-safe.
///
/// The client sends at least one ping a minute, because controllers disconnect clients that send no pings. (Only user
/// accounts are exempt from that rule.) A client that waits for another holder's lease pings more often. It rarely
/// sends anything else, and would otherwise not notice a frozen controller.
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
    }

    private static let defaultLimit = Duration.seconds(90)
    private static let closingDelay = Duration.seconds(10)
    private static let shortestTimeout = Duration.milliseconds(1_500)

    private let rpc: RPCClient
    private let loop: ClientLoop
    private let onSilence: @Sendable () -> Void
    private let state: Locked<State>

    /// Begins to send pings, until `stop` is called. `roundTrip` is the first estimate of how long the controller takes
    /// to answer a call.
    init(_ rpc: RPCClient, on loop: ClientLoop, roundTrip: Duration, onSilence: @escaping @Sendable () -> Void) {
        self.rpc = rpc
        self.loop = loop
        self.onSilence = onSilence
        self.state = Locked(State(roundTrip: roundTrip))
        self.state.withLock { $0.task = loop.start { await self.run() } }
    }

    func stop() { self.state.withLock { $0.task.take() }?.cancel() }

    /// Records that the controller has answered a call. Any response shows that the controller works, even if it is too
    /// busy to answer a ping in time.
    func recordResponse() { self.state.withLock { $0.lastResponse = .now } }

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

    private func run() async {
        while self.rpc.isOpen {
            guard let isAlive = try? await self.pingWhenDue() else { return }
            guard !isAlive else { continue }
            self.onSilence()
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
        do {
            // Allow at least two round trips, so that a slow link is not mistaken for a frozen controller.
            _ = try await self.rpc.call(
                facade: "Pinger",
                version: 1,
                method: "Ping",
                timeout: max(timeout, roundTrip * 2)
            )
        } catch is RPCCallError {
            return self.hasResponse(since: start)
        } catch is RPCFailure {
            // An error response also shows that the controller works.
        }
        self.state.withLock { $0.roundTrip = .now - start }
        return true
    }
}
