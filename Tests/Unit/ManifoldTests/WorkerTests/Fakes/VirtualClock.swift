import HoldfastController
import HoldfastUtilities

/// A clock that advances only when the test calls `advance`.
final class VirtualClock: UptimeClock {
    private struct State: Sendable {
        var now: Uptime = .seconds(1_000)
        var nextID: UInt64 = 0
        var sleepers: [UInt64: (instant: Uptime, waker: CheckedContinuation<Void, any Error>)] = [:]
        var cancelled: Set<UInt64> = []
    }

    private let state = Locked(State())

    var now: Uptime { self.state.withLock { $0.now } }

    func advance(by duration: Duration) {
        let due = self.state.withLock { state in
            state.now += duration
            let due = state.sleepers.filter { $0.value.instant <= state.now }
            for id in due.keys { state.sleepers[id] = nil }
            return due.sorted { $0.value.instant < $1.value.instant }
        }
        for sleeper in due { sleeper.value.waker.resume() }
    }

    /// The earliest time at which a sleeping task wakes up, or `nil` if no task is sleeping.
    var nextWake: Uptime? { self.state.withLock { $0.sleepers.values.map(\.instant).min() } }

    var sleepers: Int { self.state.withLock { $0.sleepers.count } }

    func sleep(until instant: Uptime) async throws {
        let id = self.state.withLock { state in
            state.nextID += 1
            return state.nextID
        }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { waker in
                let early = self.state.withLock { state -> Result<Void, any Error>? in
                    if state.cancelled.remove(id) != nil { return .failure(CancellationError()) }
                    if instant <= state.now { return .success(()) }
                    state.sleepers[id] = (instant, waker)
                    return nil
                }
                if let early { waker.resume(with: early) }
            }
        } onCancel: {
            let sleeper = self.state.withLock { state in
                let sleeper = state.sleepers.removeValue(forKey: id)
                if sleeper == nil { state.cancelled.insert(id) }
                return sleeper
            }
            sleeper?.waker.resume(throwing: CancellationError())
        }
    }
}
