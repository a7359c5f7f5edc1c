public import DependencyEngine
import HoldfastUtilities
public import Logging

/// Runs an engine while `body` runs. Then shuts the engine down, and waits until it has ended.
///
/// Throws the errors of `Engine.install`, `body` and `Engine.run`. If a worker fails unexpectedly, ends the engine at
/// once, and throws `EngineError.Code.fatal` with the name of that worker.
///
/// - Parameters:
///   - graph: The main graph of the engine. As in an agent, its prefixes cannot be updated or removed.
///   - clock: A clock that only the test moves. By default, the engine uses real time. If the shutdown takes more than
///     a second, the clock begins to follow real time, so that the workers get their usual time to stop.
///   - failing: The names or prefixes of the workers that may fail. `"*"` stands for all.
///   - waitLimit: The real time after which a wait for the engine throws an error with an explanation.
///   - configuration: The configuration of the engine. The default has a fixed seed, so that the random part of each
///     restart delay is the same in every run.
///   - logger: The logger of the engine. By default, nothing is logged.
///   - body: Receives the running engine.
public func withEngine<Result>(
    _ graph: Graph = [],
    clock: ManualClock? = nil,
    failing: [String] = [],
    waitLimit: Duration = .seconds(45),
    configuration: EngineConfiguration = EngineConfiguration(seed: 1),
    logger: Logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }),
    _ body: (Engine) async throws -> Result
) async throws -> Result {
    if let problem = configuration.problem { throw EngineError.badConfiguration(problem) }
    let engine = Engine(configuration: configuration, logger: logger, clock: clock ?? ContinuousClock())
    await engine.runner.limitWaits(to: waitLimit)
    try await engine.runner.installMainGraph(graph)
    let events = engine.runner.observe(capacity: .max)
    let run = Task { try await engine.run() }
    let unexpected = Locked<EngineError?>(nil)
    let watching = Task {
        // Watch for unexpected failures only while the engine is running. For failures during the shutdown,
        // `Engine.run` already throws an error.
        for await event in events where event.engineState == .running {
            let name = event.manifold ?? ""
            guard let problem = event.kind == .abandoned ? event.reason : event.error,
                !failing.contains(where: { $0 == "*" || "\(name)/".hasPrefix("\($0)/") }),
                await engine.fatalErrors.isEmpty
            else { continue }
            unexpected.withLock { $0 = .fatal(manifold: name, UnexpectedFailure(problem: problem)) }
            // Print the problem too, because `body` may wait for something other than the engine, and would then never
            // receive the error.
            print("shutting down the engine, because \(name) has failed unexpectedly: \(problem)")
            run.cancel()
            _ = await end(run, clock, realTime: .zero)
            return
        }
    }
    defer { watching.cancel() }
    let result: Result
    do {
        result = try await body(engine)
    } catch {
        run.cancel()
        let hadEnded = await !engine.fatalErrors.isEmpty
        let outcome = await end(run, clock, realTime: .zero)
        // If a fatal error has ended the engine, throw that error, because it explains why the wait has failed.
        if hadEnded, case EngineError.Code.ended = error { try outcome.get() }
        throw unexpected.withLock { $0 } ?? error
    }
    engine.shutdown()
    let outcome = await withTaskCancellationHandler {
        await end(run, clock, realTime: .seconds(20))
    } onCancel: {
        // The task was cancelled, usually at the time limit of the test.
        run.cancel()
    }
    await watching.value
    if let error = unexpected.withLock({ $0 }) { throw error }
    try outcome.get()
    return result
}

private struct UnexpectedFailure: Error, CustomStringConvertible {
    let problem: String

    var description: String {
        "\(self.problem) (if the test expects this failure, name the worker in withEngine(failing:))"
    }
}

/// Waits until the engine has ended. Meanwhile, advances the manual clock at the speed of real time for the duration
/// `realTime`, and after that in large steps, so that all deadlines pass quickly.
private func end(_ run: Task<Void, any Error>, _ clock: ManualClock?, realTime: Duration) async -> Result<
    Void, any Error
> {
    guard let clock else { return await run.result }
    let advancing = Task {
        let step = Duration.milliseconds(100)
        try await Task.sleep(for: min(realTime, .seconds(1)))
        for count in 1... {
            try await Task.sleep(for: step)
            clock.advance(by: step * count <= realTime ? step : .seconds(60))
        }
    }
    defer { advancing.cancel() }
    return await run.result
}
