import DependencyEngine
import HoldfastClient
import HoldfastExternalPrograms
import HoldfastUtilities
import Logging
import ProcessWorkers

/// Adapts a `HeldLease` to the `Permit` protocol, through which the engine stops workers and external programs before
/// the lease expires.
struct LeasePermit: ProgramPermit {
    let held: HeldLease
    let record: FailureRecord?
    let slot: Int
    var timeAfterCancellation: Duration?

    init(held: HeldLease, record: FailureRecord?, slot: Int = 1, isFencedByToken: Bool = false) {
        (self.held, self.record, self.slot) = (held, record, slot)
        // Even with a tiny grace period, a worker that obeys its cancellation needs time to get a thread.
        self.timeAfterCancellation = isFencedByToken ? nil : max(held.grace / 2, .milliseconds(250))
        held.entrustToEngine()
    }

    var lease: LeaseEnvironment.Lease { self.held.asSeenByProgram(slot: self.slot) }
    var deadlines: ProgramDeadlines { self.held.programDeadlines(stopsOnRequest: false) }
    var endReason: String { self.held.lossDescription }
    var isEnding: Bool { self.held.reasonToHandOver != nil }
    var isLost: Bool { !self.held.isSafe }
    var safeTimeLeft: Duration { self.held.status.wasLost ? .zero : self.held.safeUntil - .now }

    func changes() -> AsyncStream<Void> { self.held.changes() }

    func untilRequested() async throws { try await self.held.untilRequested() }

    func untilLost() async throws -> Duration {
        try await self.held.untilLost()
        // Return the time until the workers are cancelled. They get the first half of the lease's grace period to stop
        // by themselves, and the second half to react to the cancellation.
        return min(self.held.grace, self.held.safeUntil - .now) - self.held.grace / 2
    }

    func expire() { self.held.stopUsing() }

    func end(isUnused: Bool, hasFailed: Bool) async {
        if !isUnused {
            Logger.current.warning(
                "the lease \(self.held.lease) expires instead of being released, because a worker that needs it may still run"
            )
            self.held.letExpire()
        } else if let warning = await self.held.releaseOrWarning() {
            Logger.current.warning("\(warning)")
        }
        await self.record?.serviceEnded(hasFailed: hasFailed)
    }
}
