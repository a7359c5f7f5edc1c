import DequeModule
import HoldfastUtilities
import NIOCore
import NIOPosix

/// Limits how many *steps* run before the event loop reads its sockets again. A step is a piece of work for one lease,
/// such as a retry. Steps for held leases run before steps for leases that the client still waits for.
///
/// SwiftNIO reads only when no task or timer is due. After a short outage, the retries of thousands of leases would
/// keep SwiftNIO from reading the answers, which would cause further retries without end. Delaying a step is safe,
/// because `LeaseHolding` treats the delay like a timer that fires late.
final class StepQueue: NIOEventLoopMetricsDelegate {
    private struct State {
        var holders = Deque<@Sendable () -> Void>()
        var waiters = Deque<@Sendable () -> Void>()
        var remainingSteps = StepQueue.stepsPerTick
        var isScheduled = false
    }

    static let stepsPerTick = 64

    private let state = Locked(State())

    func add(_ step: @escaping @Sendable () -> Void, isHolder: Bool, on loop: any EventLoop) {
        let isScheduled = self.state.withLock { state in
            if isHolder { state.holders.append(step) } else { state.waiters.append(step) }
            return exchange(&state.isScheduled, with: true)
        }
        if !isScheduled { loop.execute { self.runSteps(on: loop) } }
    }

    /// Allows the next group of steps. SwiftNIO calls this when it has run all tasks, just before it reads from its
    /// sockets.
    func processedTick(info: NIOEventLoopTickInfo) { self.state.withLock { $0.remainingSteps = Self.stepsPerTick } }

    private func runSteps(on loop: any EventLoop) {
        while let step = self.nextStep() { step() }
        let hasMore = self.state.withLock { state in
            state.isScheduled = !state.holders.isEmpty || !state.waiters.isEmpty
            return state.isScheduled
        }
        if hasMore { loop.scheduleTask(in: .milliseconds(1)) { self.runSteps(on: loop) } }
    }

    private func nextStep() -> (@Sendable () -> Void)? {
        self.state.withLock { state in
            guard state.remainingSteps > 0, let step = state.holders.popFirst() ?? state.waiters.popFirst() else {
                return nil
            }
            state.remainingSteps -= 1
            return step
        }
    }
}
