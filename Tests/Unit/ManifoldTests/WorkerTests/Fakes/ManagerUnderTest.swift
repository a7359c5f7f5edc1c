import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

/// A lease manager on controller 1. Its operation hub, transport, Raft service and clock are fakes that the test
/// controls.
struct ManagerUnderTest {
    let clock = VirtualClock()
    let raft: FakeRaft
    let operations = FakeOperations()
    let transport = FakeTransport()
    let manager: LeaseManagerWorker
    let setRaft: @Sendable ((any RaftService)?) -> Void
    private let worker: RunningWorker

    /// Starts the lease manager.
    ///
    /// - Parameters:
    ///   - leader: the id of the leader at the start of the test. 1 is the controller of this lease manager.
    ///   - withRaft: whether the Raft service is available from the start. If not, the test can provide it with
    ///     `setRaft`.
    init(leader: UInt64?, withRaft: Bool = true) async throws {
        let raft = FakeRaft(id: 1, leader: leader)
        let (handle, set) = Deferred<any RaftService>.standalone(withRaft ? raft : nil)
        self.raft = raft
        self.setRaft = set
        let manager = LeaseManagerWorker(
            operations: self.operations,
            transport: Deferred<any LeaseTransport>.standalone(self.transport).handle,
            raft: handle,
            clock: self.clock
        )
        self.manager = manager
        self.worker = RunningWorker(manager)
        try await eventually { [clock = self.clock] in clock.sleepers > 0 }
        // Wait until the manager has processed the first status. Otherwise it could do so in the middle of the test.
        if withRaft { try await eventually { raft.readersOfBothStreams == 1 && raft.isCaughtUp } }
    }

    func stop() async throws { try await self.worker.stop() }

    /// Starts one call with these commands, and returns an object that will contain their outcomes.
    ///
    /// The first operation gets the id `number`, the second one `number + 1`, and so on. If `notAfter` is `nil`, the
    /// lease manager chooses it.
    @discardableResult
    func performing(
        _ commands: LeaseCommand...,
        id number: UInt64 = 1,
        notAfter: UInt64? = nil,
        timeout: Duration = .seconds(5),
        caller: CancellationToken? = nil
    ) -> Outcomes {
        let outcomes = Outcomes()
        let call = LeaseCall(
            operations: commands.enumerated().map { offset, command in
                operation(command, id: number + UInt64(offset), notAfter: notAfter ?? 0)
            },
            timeout: timeout,
            cancellation: caller
        ) { for outcome in $1 { outcomes.append(outcome) } }
        self.manager.perform(call)
        return outcomes
    }

    /// Advances the clock and waits until all timers that are due have fired.
    func advanceClock(by duration: Duration) async throws {
        self.clock.advance(by: duration)
        try await eventually { self.manager.timers.isSettled }
    }
}

extension LeaseService {
    /// Performs operations as one call, and waits for their outcomes. If the `notAfter` of an operation is 0, the lease
    /// manager chooses it, and the returned operation contains it.
    func perform(_ operations: [LeaseOperation], timeout: Duration) async -> ([LeaseOperation], [OperationOutcome]) {
        await withCheckedContinuation { continuation in
            self.perform(
                LeaseCall(operations: operations, timeout: timeout) { continuation.resume(returning: ($0, $1)) }
            )
        }
    }
}
