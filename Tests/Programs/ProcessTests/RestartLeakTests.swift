import DependencyEngine
import HoldfastClient
import HoldfastLeadership
import HoldfastTestSupport
import HoldfastUtilities
import ProcessWorkers
import Testing

@testable import Harness

/// Tests that restarts do not leak workers. Each time a worker starts, it gets an object to which nothing else refers.
/// If that object outlives the worker, the worker's memory and file descriptors have leaked too.
@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct RestartLeakTests {
    enum Kind: CaseIterable { case worker, scoped, job, program, leasedProgram, leadership }
    private enum End: CaseIterable { case bounce, failure, byItself }
    private struct Fault: Error {}
    private final class Marker: Sendable {}
    private struct Reference: Sendable { weak var object: (any AnyObject & Sendable)? }

    private let references = Locked<[Reference]>([])
    /// Makes the running worker end by itself.
    private let stopWork = LockedClosure<@Sendable () -> Void>()

    @Test("an ended worker is released, however it has ended", arguments: Kind.allCases)
    func restarts(kind: Kind) async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let engine = Engine()
            try await engine.install(self.manifolds(kind, client).map { $0.restart(RestartPolicy(firstDelay: .zero)) })
            let running = Task { try await engine.run() }
            for (round, end) in End.allCases.enumerated() {
                try await eventually { self.references.withLock { $0.count } > round }
                if kind != .job { try await engine.ready(["tested"]) }
                switch (end, kind) {
                case (.bounce, _), (.byItself, .scoped): try await engine.bounce("tested")
                case (.failure, _): try await engine.fail("tested", Fault())
                case (.byItself, .leadership): _ = try await client.revoke("db", force: true, timeout: .seconds(60))
                case (.byItself, .worker), (.byItself, .job): self.stopWork.current?()
                case (.byItself, _):
                    try await eventually { try await engine.runner.signalSenders(of: "tested").first?(15) == true }
                }
                try await eventually("the \(kind) is released after the end \(end)") {
                    self.references.withLock { $0[round].object == nil }
                }
            }
            engine.shutdown()
            _ = await running.result
        }
    }

    @discardableResult
    private func track<Object: AnyObject & Sendable>(_ object: Object) -> Object {
        self.references.withLock { $0.append(Reference(object: object)) }
        return object
    }

    /// Returns work that fails when the test calls `stopWork`.
    private func makeWork() -> @Sendable () async throws -> Void {
        let end = FirstResult<Void>()
        self.stopWork.replace { end.complete(.failure(Fault())) }
        let marker = self.track(Marker())
        return {
            defer { withExtendedLifetime(marker) {} }
            try await end.valueUnlessCancelled()
        }
    }

    private func manifolds(_ kind: Kind, _ client: LeaseClient) -> [Manifold] {
        let election = Election("db", client: client)
        switch kind {
        case .worker:
            return [
                Manifold("tested") { ClosureWorker { [work = self.makeWork()] in try await $0.untilStopped(work) } }
            ]
        case .scoped: return [.scoped(Resource<Marker>("tested")) { provide in await provide(self.track(Marker())) }]
        case .job: return [.job(Resource<Void>("tested")) { try await self.makeWork()() }]
        case .program, .leasedProgram:
            let manifold = Manifold.process("tested") {
                var program = Program("sleep", ["infinity"])
                program.onExit = { [marker = self.track(Marker())] _ in
                    try withExtendedLifetime(marker) { throw Fault() }
                }
                return kind == .program ? program : program.holding(election)
            }
            return [manifold]
        case .leadership:
            let leadership = Resource<HeldLease>("tested")
            let user = Manifold("user", needs: leadership) { lease in
                self.track(lease)
                return ClosureWorker { await $0.stop.wait() }
            }
            return [.leadership(leadership) { election }, user]
        }
    }
}
