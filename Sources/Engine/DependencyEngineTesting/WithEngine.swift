public import DependencyEngine
public import Logging

/// Runs an engine with a manual clock while `body` runs. Then shuts the engine down, and waits until it has ended.
///
/// Throws the errors of `Engine.install` and `body`, but ignores errors that end the engine. To test errors that end
/// the engine, call `Engine.run` instead.
///
/// After `body` has returned, the clock stands still, so that no deadline of the shutdown passes. If the engine has not ended
/// after five seconds of real time, the clock moves on, and the engine cancels the workers that do not end.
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
        await end(run, clock, after: .zero)
        throw error
    }
    engine.shutdown()
    await withTaskCancellationHandler {
        await end(run, clock, after: .seconds(5))
    } onCancel: {
        // The task was cancelled, usually at the time limit of the test.
        run.cancel()
    }
    return result
}

/// Waits until the engine has ended. After some real time, moves the clock past all deadlines, so that the engine abandons
/// workers that do not end.
private func end(_ run: Task<Void, any Error>, _ clock: ManualClock, after pause: Duration) async {
    // The engine sets each deadline when the previous one has passed. So advance the clock repeatedly, and give each worker
    // some real time to end.
    let advancing = Task {
        try await Task.sleep(for: pause)
        while (try? await Task.sleep(for: .milliseconds(100))) != nil { clock.advance(by: .seconds(60)) }
    }
    _ = await run.result
    advancing.cancel()
}
