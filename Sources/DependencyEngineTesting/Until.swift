public import DependencyEngine

/// Waits until the engine's report meets a condition. Throws `EngineError.Code.ended` if the engine ends first, or if
/// the task is cancelled, for example at the time limit of the test. Throws an error after `limit`, which is real time.
/// Without `limit`, the `waitLimit` of `withEngine` applies.
///
/// The condition is checked at the beginning and after each change of the engine. So a state that lasts only a short
/// time can be missed. Some values change by themselves, such as the time since a manifold became ready. Such a
/// change does not cause a check.
///
/// After `Engine.shutdown()`, wait for the end of the engine with `$0.state == .stopped`.
public func until(_ engine: Engine, within limit: Duration? = nil, _ condition: (EngineReport) -> Bool)
    async throws
{
    let (changes, continuation) = AsyncThrowingStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let forwarding = Task {
        for await _ in engine.runner.changes() { continuation.yield() }
        continuation.finish()
    }
    defer { forwarding.cancel() }
    let timer = Task {
        let standard = await engine.runner.testWaitLimit ?? .seconds(45)
        try await Task.sleep(for: limit ?? standard)
        continuation.finish(throwing: await engine.runner.timeoutError)
    }
    defer { timer.cancel() }
    var iterator = changes.makeAsyncIterator()
    while await !condition(engine.report()) {
        guard try await iterator.next() != nil else { throw EngineError.ended }
    }
}
