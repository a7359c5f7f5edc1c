import DependencyEngine
import Foundation
import HoldfastUtilities
import Logging

/// Runs an engine whose process is difficult to end, or that ends with an error. `ProcessTests` starts this program
/// with the name of a case, and checks how the process ends.
@main struct EngineProcess {
    private struct Refused: Error, CustomStringConvertible {
        var description: String { "refused" }
    }

    /// A lease that is lost as soon as a worker writes under it.
    private struct LostLease: Permit {
        static let isWriting = FirstResult<Void>()

        let endReason = "it was lost"
        let isEnding = false
        let isLost = false
        let timeAfterCancellation: Duration? = .milliseconds(100)

        func untilRequested() async throws { try await Self.isWriting.valueUnlessCancelled() }
        func untilLost() -> Duration { .zero }
        func expire() {}
        func end(isUnused: Bool, hasFailed: Bool) {}
    }

    /// A lease that ends only when its holder gives it up, and that no other contender can get for a long time.
    private struct SafeLease: Permit {
        private let hasExpired = FirstResult<Void>()

        let endReason = "it was given up"
        let isEnding = false
        let isLost = false
        let timeAfterCancellation: Duration? = .milliseconds(1)
        let safeTimeLeft = Duration.seconds(600)

        func untilRequested() async throws { try await self.hasExpired.valueUnlessCancelled() }
        func untilLost() -> Duration { .zero }
        func expire() { self.hasExpired.complete(.success(())) }
        func end(isUnused: Bool, hasFailed: Bool) {}
    }

    private struct Holder: Worker {
        let lease: any Permit

        func run(_ context: WorkerContext) async throws {
            try await context.run(under: self.lease) {
                context.ready()
                await context.stop.wait()
            }
        }
    }

    /// A count that is larger than the number of threads that Swift uses for tasks, so that this many workers can block
    /// all of those threads.
    private static let count = 2 * ProcessInfo.processInfo.activeProcessorCount

    static func main() async throws {
        let engine = Engine()
        let manifolds = self.manifolds(for: CommandLine.arguments.last ?? "")
            .map { $0.stopping(graceful: .milliseconds(750), cancelled: .milliseconds(250)) }
        // The log line "everything ready" tells the test that it can send a signal.
        let everything = Manifold("everything", needs: .all(of: manifolds.map { Resource<Void>($0.name) })) { _ in
            ClosureWorker { context in await context.stop.wait() }
        }
        try await engine.install(manifolds + [everything])
        // Run the engine in a detached task, so that it is called on one of Swift's threads for tasks. `main` itself
        // could run on the main thread, which stays free even if all those threads are blocked.
        try await Task.detached {
            if CommandLine.arguments.last == "blocked-caller" {
                try await engine.run()
            } else {
                await engine.runAndExit()
            }
        }.value
    }

    private static func manifolds(for name: String) -> [Manifold] {
        switch name {
        case "blocking": self.workers { _ in self.block() }
        case "spinning": self.workers { _ in self.spin() }
        case "sleeping": self.workers { _ in while true { try? await Task.sleep(for: .seconds(1)) } }
        case "blocked-pool", "spinning-pool", "blocked-caller":
            [
                Manifold("blocker", needs: .engine) { engine in
                    ClosureWorker { context in
                        let blocked = (0..<self.count).map { _ in
                            Task.detached { name == "spinning-pool" ? self.spin() : self.block() }
                        }
                        context.ready()
                        if name == "blocked-caller" { engine.shutdown() }
                        for task in blocked { await task.value }
                    }
                }
                .readiness(.signalled)
            ]
        case "budget":
            [
                Manifold("failing") { ClosureWorker { _ in throw Refused() } }
                    .restart(RestartPolicy(budget: 1, exhausted: .endEngine(code: 78)))
            ]
        case "fatal": [Manifold("failing") { ClosureWorker { _ in throw Verdict.fatal(Refused()) } }]
        case "lost-lease":
            [
                Manifold("leader") { Holder(lease: LostLease()) }.readiness(.signalled),
                Manifold("writer", needs: Resource<Void>("leader")) { _ in
                    ClosureWorker { _ in
                        LostLease.isWriting.complete(.success(()))
                        self.block()
                    }
                },
            ]
        case "late-exporter":
            [
                Manifold("leader") { Holder(lease: SafeLease()) }.readiness(.signalled),
                Manifold("writer", needs: Resource<Void>("leader")) { _ in ClosureWorker { _ in self.block() } },
                Manifold("exporter") {
                    ClosureWorker { context in
                        await context.stop.wait()
                        try? await Task.sleep(for: .milliseconds(100))
                        context.logger.info("exported")
                    }
                }
                .outermost(),
            ]
        default: []
        }
    }

    private static func workers(
        _ body: @escaping @Sendable @concurrent (WorkerContext) async throws -> Void
    ) -> [Manifold] {
        (1...self.count).map { number in Manifold("worker-\(number)") { ClosureWorker(body) } }
    }

    private static func spin() { while true {} }

    /// Blocks the current thread for longer than the test waits.
    private static func block() { Thread.sleep(forTimeInterval: 600) }
}
