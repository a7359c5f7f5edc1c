package import ArgumentParser
package import DependencyEngine
import Glibc
package import HoldfastCommandLine
import HoldfastUtilities
import Logging

/// The names after the command `run`.
package struct SelectionArgument<Unit: JournalUnit>: ParsableArguments, Sendable {
    @Argument(help: ArgumentHelp("Run only these \(Unit.noun)s, and what they need.", valueName: "name"))
    package var names: [String] = []

    package init() {}

    /// What to do instead if another agent already runs these workers. Nil if there are no names.
    package var remedyBesideAgent: String? {
        guard !self.names.isEmpty else { return nil }
        let names = self.names.map(\.quotedForShell).joined(separator: " ")
        return "use 'start \(names)' or 'restart \(names)', or stop that agent first"
    }
}

extension Manifold {
    /// Returns a copy whose failures end the engine, because `run` would otherwise wait for ever for a job that cannot
    /// succeed. The declared delays stay.
    ///
    /// - Parameter attempts: applies if the restart policy has no budget.
    package func limitedForAwaitedJob(attempts: Int = 3) -> Manifold {
        var policy: RestartPolicy = self.policy
        policy.budget = policy.budget ?? attempts
        if policy.exhausted == .park { policy.exhausted = .endEngine(code: EXIT_FAILURE) }
        return self.restart(policy)
    }
}

/// Runs only some workers of an `Agent`. If that is a single job, the agent ends with its result. Thread-safe.
struct Selection: Sendable {
    private let names: [String]
    private let job = Locked<(name: String, isDone: Bool)?>(nil)

    init(_ names: [String]) { self.names = names }

    /// Returns a copy in which all other workers start only on request.
    func apply(to graph: Graph) throws -> Graph {
        guard !self.names.isEmpty else { return graph }
        let outermost = graph.manifolds.filter(\.isOutermost).map(\.name)
        let selected = try graph.names(withInputsOf: self.names + outermost) { _ in true }
        let job = graph.manifolds.first { $0.isJob && [$0.name] == self.names }?.name
        let required = try graph.names(withInputsOf: job.map { [$0] } ?? []) { $0.isRequiredAtStart }
        self.job.withLock { $0 = $0 ?? job.map { ($0, false) } }
        return graph.changing { manifold in
            manifold.startsOnRequest = !selected.contains(manifold.name)
            if manifold.name == job {
                // As a fatal error, the error of the only attempt can set the exit status.
                if manifold.policy.budget == nil {
                    manifold = manifold.classifying { [declared = manifold.classify] in declared?($0) ?? .fatal($0) }
                }
                manifold = manifold.limitedForAwaitedJob(attempts: 1)
            } else if required.contains(manifold.name) {
                manifold = manifold.limitedForAwaitedJob()
            }
        }
    }

    /// Shuts the engine down as soon as the selected job is done, or cannot run.
    func awaitJob(in engine: Engine, logger: Logger) {
        guard let name = self.job.withLock({ $0?.name }) else { return }
        Task(executorPreference: Engine.threads) {
            do {
                try await engine.ready(name)
                self.job.withLock { $0?.isDone = true }
            } catch {
                if await engine.state != .stopped { logger.error("\(error.readableText)") }
            }
            engine.shutdown()
        }
    }

    /// Returns the exit status of the agent. If a job is selected, only that job decides.
    func exitStatus(after error: EngineError?) -> Int32 {
        guard let job = self.job.withLock({ $0 }) else { return error?.exitStatus ?? EXIT_SUCCESS }
        if job.isDone { return EXIT_SUCCESS }
        return error.flatMap { $0.manifolds == [job.name] ? $0.exitStatus : nil } ?? EXIT_FAILURE
    }
}
