package import HoldfastUtilities

/// The right to work until a deadline that can move. A held lease is such a right. Thread-safe.
package protocol Permit: Sendable {
    /// What a program that runs under this permit learns about it.
    var lease: LeaseEnvironment.Lease { get }
    /// The times by which programs that run under this permit must end. These times do not change when another holder
    /// requests the permit, so that the workers have time to stop in dependency order.
    var deadlines: ProgramDeadlines { get }
    /// Explains why the work must end: why a deadline has passed, or why another holder has requested the permit.
    var endReason: String { get }
    /// Whether the permit is lost, or another holder has requested it.
    var isEnding: Bool { get }
    /// Whether no new work may begin under the permit.
    var isLost: Bool { get }

    /// Returns a stream with one element now, and another one after each change of `deadlines`.
    func changes() -> AsyncStream<Void>
    /// Waits until another holder requests the permit, or until it is lost. Throws `CancellationError`.
    func untilRequested() async throws
    /// Waits until the permit is lost. Returns how much longer the workers under the permit may run before the engine
    /// cancels them. Throws `CancellationError` if the task is cancelled.
    func untilLost() async throws -> Duration
    /// Moves the deadlines, so that all programs end within a second and no others start.
    func stopPrograms()
    /// Gives up the permit, for example by releasing the lease. This also works in a cancelled task.
    ///
    /// - Parameters:
    ///   - isUnused: whether all work has ended. If not, no other holder may get the permit before its current deadline
    ///     has passed.
    ///   - hasFailed: whether the work has ended because of a problem on this host.
    func end(isUnused: Bool, hasFailed: Bool) async
}

/// The permits under which a task runs. They apply to every program that the task starts.
package struct Permits: Sendable {
    /// The extra time that a stopping worker gets for giving up its permit, for example for releasing its lease.
    package static let longestEnd = Duration.seconds(10)

    @TaskLocal package static var current = Permits()

    fileprivate var coverages: [Coverage] = []
    /// The permit that the task's own worker or program holds.
    private var own: (any Permit)?

    package var all: [any Permit] { self.coverages.map(\.permit) }

    /// The earliest deadlines of all permits. Nil if there are no permits.
    package var deadlines: ProgramDeadlines? { ProgramDeadlines(earliestOf: self.all.map(\.deadlines)) }

    /// `.ending` if one of the permits is lost or requested, and otherwise `.held`. Nil if there are no permits.
    package var state: ProgramDeadlines.LeaseState? {
        self.all.isEmpty ? nil : self.all.contains(where: \.isEnding) ? .ending : .held
    }

    /// Explains why one of the `deadlines` has passed.
    package var endReason: String { self.all.min { $0.deadlines.stop < $1.deadlines.stop }?.endReason ?? "" }

    /// The environment variables of the permit that this worker holds. If the worker holds no permit itself but works
    /// under exactly one permit of another worker, these are the variables of that permit.
    package var environment: [String: String] {
        let all = self.all.map(\.lease)
        return LeaseEnvironment(own: self.own.map { [$0.lease] } ?? (all.count == 1 ? all : []), all: all).variables
    }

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

/// An external program under permits. None of them is given up until `ended` is called. Thread-safe.
package final class CoveredProgram: Sendable {
    private let coverages: [Coverage]
    private let worker = WorkerContext.current
    private let state = Locked((isEnding: false, hasEnded: false))

    /// Create this value in the task that starts the program, before you first read `Permits.deadlines` for it.
    package init(under permits: Permits) {
        self.coverages = permits.coverages
        for coverage in self.coverages { coverage.countPrograms(1) }
    }

    /// Reports that the program is being stopped or killed. From now on, the engine abandons neither the program's
    /// worker nor the holders of its permits.
    ///
    /// - Parameter survivor: describes a process that has survived SIGKILL. It makes these workers unhealthy.
    package func isEnding(survivor: String? = nil) {
        self.state.withLock { state in
            guard !state.hasEnded, !exchange(&state.isEnding, with: true) || survivor != nil else { return }
            self.send(.programIsEnding(ObjectIdentifier(self), survivor: survivor))
        }
    }

    /// Call this once, when no process of the program is left.
    package func ended() {
        self.state.withLock { state in
            state.hasEnded = true
            if state.isEnding { self.send(.programEnded(ObjectIdentifier(self))) }
        }
        for coverage in self.coverages { coverage.countPrograms(-1) }
    }

    private func send(_ message: WorkerMessage) {
        guard !self.coverages.isEmpty else { return }
        for worker in [self.worker] + self.coverages.map(\.holder) { worker?.send(message) }
    }
}
