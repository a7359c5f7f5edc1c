public import DependencyEngine
public import Logging

/// Runs an engine with a manual clock while `body` runs. Then shuts the engine down, and waits until it has ended.
///
/// Throws the errors of `Engine.install`, `body` and `Engine.run`. So a fatal error or a worker that does not stop cleanly fails the test.
///
/// If the shutdown takes more than a second, the clock begins to follow real time, so that the workers get their usual time to stop.
///
/// - Parameters:
///   - manifolds: The manifolds of the engine.
///   - clock: The clock of the engine.
///   - configuration: The configuration of the engine. The default has a fixed seed, so that the random part of each
///     restart delay is the same in every run.
///   - logger: The logger of the engine. By default, nothing is logged.
///   - body: Receives the running engine and its clock.
public func withEngine<Result>(
    _ manifolds: [Manifold] = [],
    clock: ManualClock = ManualClock(),
    configuration: EngineConfiguration = EngineConfiguration(seed: 1),
    logger: Logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }),
    _ body: (Engine, ManualClock) async throws -> Result
) async throws -> Result {
    let engine = Engine(configuration: configuration, logger: logger, clock: clock)
    try await engine.install(manifolds)
    let run = Task { try await engine.run() }
    let result: Result
    do {
        result = try await body(engine, clock)
    } catch {
        run.cancel()
        let hadEnded = await !engine.fatalErrors.isEmpty
        let outcome = await end(run, clock, realTime: .zero)
        // The engine's own error says why a wait has failed.
        if hadEnded, case EngineError.ended = error { try outcome.get() }
        throw error
    }
    engine.shutdown()
    try await withTaskCancellationHandler {
        try await end(run, clock, realTime: .seconds(20)).get()
    } onCancel: {
        // The task was cancelled, usually at the time limit of the test.
        run.cancel()
    }
    return result
}

/// Waits until the engine has ended. The clock follows real time for `realTime`, and then moves quickly past all deadlines.
private func end(_ run: Task<Void, any Error>, _ clock: ManualClock, realTime: Duration) async -> Result<
    Void, any Error
> {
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
