import DependencyEngine
import HoldfastUtilities

/// A lease without a cluster. Each start of its manifold begins a tenure, whose token is the manifold's value.
final class TestLease: Sendable {
    final class Tenure: Permit {
        enum State: Comparable { case held, requested, lost }

        let token: UInt64
        let timeAfterCancellation: Duration?
        let state = Watched.make(State.held)
        /// Set this to lose the lease without waking its holder, as when its timer is late.
        let hasExpired = Locked(false)
        private let timeToStop: Duration
        private let onEnd: @Sendable (_ isUnused: Bool) -> Void

        fileprivate init(
            token: UInt64,
            timeAfterCancellation: Duration?,
            timeToStop: Duration,
            onEnd: @escaping @Sendable (Bool) -> Void
        ) {
            self.timeToStop = timeToStop
            (self.token, self.timeAfterCancellation, self.onEnd) = (token, timeAfterCancellation, onEnd)
        }

        var endReason: String { "the test has ended the tenure" }
        var isEnding: Bool { self.state.watched.current >= .requested }
        var isLost: Bool { self.state.watched.current == .lost || self.hasExpired.withLock { $0 } }

        func untilRequested() async throws { try await self.until(.requested) }
        func expire() {}
        func end(isUnused: Bool, hasFailed: Bool) { self.onEnd(isUnused) }

        func untilLost() async throws -> Duration {
            try await self.until(.lost)
            return self.timeToStop
        }

        private func until(_ wanted: State) async throws {
            for await state in self.state.watched.changes() where state >= wanted { return }
            throw CancellationError()
        }
    }

    private let latest = Locked<Tenure?>(nil)
    private let journal: Journal
    private let timeToStop: Duration
    private let timeAfterCancellation: Duration?

    /// Creates a lease that writes a line such as `released 1` or `expires 1` at the end of each tenure.
    init(_ journal: Journal, timeAfterCancellation: Duration? = .seconds(3_600), timeToStop: Duration = .zero) {
        self.timeToStop = timeToStop
        (self.journal, self.timeAfterCancellation) = (journal, timeAfterCancellation)
    }

    var tenure: Tenure? { self.latest.withLock { $0 } }

    func request() { self.tenure?.state.setter.update { $0 = max($0, .requested) } }
    func lose() { self.tenure?.state.setter.set(.lost) }

    func manifold(_ resource: Resource<UInt64> = .leader, needs inputs: [Resource<UInt64>] = []) -> Manifold {
        Manifold(resource, needs: .all(of: inputs)) { _ in
            Holder(tenure: self.beginTenure())
        } provides: {
            $0.tenure.token
        }
        .readiness(.signalled)
    }

    /// Declares a holder that is ready when `probe` has returned.
    func manifold(probe: @escaping @Sendable () async -> Void) -> Manifold {
        Manifold("leader") {
            Holder(tenure: self.beginTenure(), beginsAsStandby: true)
        } ready: { _ in
            await probe()
        }
    }

    private func beginTenure() -> Tenure {
        let token = (self.tenure?.token ?? 0) + 1
        let tenure = Tenure(
            token: token,
            timeAfterCancellation: self.timeAfterCancellation,
            timeToStop: self.timeToStop
        ) {
            [journal = self.journal] in
            journal.append("\($0 ? "released" : "expires") \(token)")
        }
        self.latest.withLock { $0 = tenure }
        return tenure
    }

    private struct Holder: StandbyWorker {
        let tenure: Tenure
        var beginsAsStandby = false

        func run(_ context: WorkerContext) async throws {
            try await context.run(under: self.tenure) {
                if self.beginsAsStandby { context.endStandby() }
                context.ready()
                await context.stop.wait()
            }
        }
    }
}

extension Input where Self == Resource<UInt64> {
    static var leader: Self { .init("leader") }
}
