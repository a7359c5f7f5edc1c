import HoldfastUtilities

/// The right to work until a deadline that can move. A held lease is such a right. Thread-safe.
package protocol Permit: Sendable {
    /// Explains why the work must end: why a deadline has passed, or why another holder has requested the permit.
    var endReason: String { get }
    /// Whether the permit is lost, or another holder has requested it.
    var isEnding: Bool { get }
    /// Whether no new work may begin under the permit.
    var isLost: Bool { get }
    /// How long Swift code may still run after the loss of the permit has cancelled it. Then the process ends. Nil if
    /// late work does no harm; the holder then also does not wait for abandoned work.
    var timeAfterCancellation: Duration? { get }
    /// How long no other holder can get the permit, unless it is released.
    var safeTimeLeft: Duration { get }

    /// Waits until another holder requests the permit, or until it is lost. Throws `CancellationError`.
    func untilRequested() async throws
    /// Waits until the permit is lost. Returns how much longer the workers under the permit may run before the engine
    /// cancels them. Throws `CancellationError` if the task is cancelled.
    func untilLost() async throws -> Duration
    /// Moves the deadline, so that all external work ends within a second, and no more of it starts.
    func expire()
    /// Gives up the permit, for example by releasing the lease. This also works in a cancelled task.
    ///
    /// - Parameters:
    ///   - isUnused: whether all work has ended. If not, no other holder may get the permit before its current deadline
    ///     has passed.
    ///   - hasFailed: whether the work has ended because of a problem on this host.
    func end(isUnused: Bool, hasFailed: Bool) async
}

extension Permit {
    package var safeTimeLeft: Duration { .zero }
}

/// The permits under which a task runs. They also apply to the external work that the task starts.
package struct Permits: Sendable {
    /// The extra time that a stopping worker gets for giving up its permit, for example for releasing its lease.
    package static let longestEnd = Duration.seconds(10)

    @TaskLocal package static var current = Permits()

    fileprivate var coverages: [Coverage] = []
    /// The permit that the task's own worker holds.
    package private(set) var own: (any Permit)?

    package var all: [any Permit] { self.coverages.map(\.permit) }

    package func adding(own coverage: Coverage) -> Permits {
        Permits(coverages: self.coverages + [coverage], own: coverage.permit)
    }

    func adding(_ coverages: [Coverage]) -> Permits { Permits(coverages: self.coverages + coverages) }

    /// Returns a copy that also has these permits, and keeps the task's own permit.
    func adding(missing coverages: [Coverage]) -> Permits {
        let missing = coverages.filter { coverage in !self.coverages.contains { $0 === coverage } }
        return Permits(coverages: self.coverages + missing, own: self.own)
    }
}

/// Work outside this process, such as an external program, that runs under permits. None of them is given up until
/// `ended` is called. Thread-safe.
package final class ExternalWork: Sendable {
    private let coverages: [Coverage]
    private let worker = WorkerContext.current
    private let state = Locked((isEnding: false, hasEnded: false))

    /// Create this value in the task that starts the work, before you first read a deadline for it.
    package init(under permits: Permits) {
        self.coverages = permits.coverages
        for coverage in self.coverages { coverage.countExternalWork(1) }
    }

    /// Reports that the work is being stopped. From now on, the engine abandons neither the work's own
    /// worker nor the holders of its permits.
    ///
    /// - Parameter survivor: describes a part of the work that cannot be ended. It makes these workers unhealthy.
    package func isEnding(survivor: String? = nil) {
        self.state.withLock { state in
            guard !state.hasEnded, !state.isEnding || survivor != nil else { return }
            if !exchange(&state.isEnding, with: true) { self.countAsEnding(1) }
            self.send(.externalWorkIsEnding(ObjectIdentifier(self), survivor: survivor))
        }
    }

    /// Call this once, when nothing of the work is left.
    package func ended() {
        self.state.withLock { state in
            state.hasEnded = true
            guard state.isEnding else { return }
            self.countAsEnding(-1)
            self.send(.externalWorkEnded(ObjectIdentifier(self)))
        }
        for coverage in self.coverages { coverage.countExternalWork(-1) }
    }

    private func countAsEnding(_ difference: Int32) {
        self.worker?.stop.state.state.withLock { $0.endingWorkCount += difference }
    }

    private func send(_ message: WorkerMessage) {
        guard !self.coverages.isEmpty else { return }
        for worker in [self.worker] + self.coverages.map(\.holder) { worker?.send(message) }
    }
}
