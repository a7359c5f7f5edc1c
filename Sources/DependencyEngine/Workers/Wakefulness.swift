import HoldfastUtilities

/// Whether workers still react to the latest step of a test clock. The clock takes its next step only when they rest.
package enum Wakefulness: Comparable, Sendable {
    case resting
    /// A worker is ready, and has not yet waited for anything that the engine knows. It may wait for something else for
    /// ever, as a server does.
    case unknown
    case working
}

/// A test clock that moves from deadline to deadline.
package protocol SteppingClock {
    /// Registers an engine. `check` first stops counting the work whose state is at most `excused`, and returns the
    /// state of the rest. It returns nil if the engine no longer exists.
    func addEngine(check: @escaping @Sendable @concurrent (_ excused: Wakefulness) async -> Wakefulness?)
}

/// Counts the tasks of one worker that are awake. A task rests while it sleeps on a test clock, or waits for its stop
/// or its next round.
struct AwakeTasks {
    /// The tasks of the user's code, beginning with the start function.
    var own: Int16 = 1
    /// The engine's probes and checks of the worker.
    var checks: Int16 = 0
    var hasRested = false
    /// Whether the clock has given up waiting for the worker, even if it uses a thread.
    var isExcused = false

    /// A task that the engine does not know can begin to rest too, so the counts have a lower limit.
    mutating func count(_ difference: Int16, isCheck: Bool) {
        if isCheck {
            self.checks = Int16(clamping: max(Int(self.checks) + Int(difference), 0))
        } else {
            self.own = Int16(clamping: max(Int(self.own) + Int(difference), 0))
            (self.hasRested, self.isExcused) = (true, false)
        }
    }
}

extension WorkerTasks {
    /// Records that a task wakes (1), or begins to rest (-1).
    func countAwake(_ difference: Int16, isCheck: Bool = false) {
        self.state.withLock { $0.awake.count(difference, isCheck: isCheck) }
    }
}

/// A task that sleeps on a test clock.
package struct SleepingTask: Sendable {
    /// Whether the current sleep is one of the engine's own timers.
    @TaskLocal static var isTimer = false

    /// Whether the user's code sleeps, and not the engine.
    package let isUsers = !Self.isTimer
    private let worker = WorkerContext.current?.stop.state

    /// Describes the current task.
    package init() {}

    /// Records that the task wakes (1), or begins to sleep (-1). Returns false if it belongs to no worker.
    package func countAwake(_ difference: Int16) -> Bool {
        self.worker?.countAwake(difference, isCheck: !self.isUsers)
        return self.worker != nil
    }
}

extension EngineRunner {
    /// Implements the check of `SteppingClock.addEngine`.
    func wakefulness(excusing excused: Wakefulness) -> Wakefulness {
        // The task that runs the engine may not have begun yet, or there may be no such task.
        var result: Wakefulness = self.machine.state == .idle && excused < .working ? .working : .resting
        for case let worker? in self.slots.lazy.map(\.handle) {
            let own = self.wakefulness(of: worker)
            guard own > .resting, own <= excused else {
                result = max(result, own)
                continue
            }
            worker.tasks.state.withLock { ($0.awake.own, $0.awake.checks, $0.awake.isExcused) = (0, 0, true) }
        }
        // A worker sends its messages before it rests, so read the mailbox last.
        return self.hasMessages ? .working : result
    }

    private func wakefulness(of worker: WorkerHandle) -> Wakefulness {
        let usesThread = WorkerThreads.shared.isUsed(by: worker)
        let awake = worker.tasks.state.withLock { $0.awake }
        if awake.checks > 0 || usesThread && !awake.isExcused { return .working }
        guard awake.own > 0, !self.machine.nodes[worker.id].isOff else { return .resting }
        if case .heartbeat = worker.liveness { return .working }
        return awake.hasRested || !self.machine.nodes[worker.id].isReady ? .working : .unknown
    }
}
