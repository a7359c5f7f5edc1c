import ServiceLifecycleTestKit

/// Runs `body` with its own graceful shutdown, so that the shutdown of an enclosing `ServiceGroup` does not reach
/// `body`. `body` receives a function that begins its own shutdown.
///
/// ServiceLifecycle offers this only in its test kit. A `ServiceGroup` for each worker would need more than 25 KB of
/// memory.
func withOwnGracefulShutdown(_ body: @Sendable (_ shutDown: @escaping @Sendable () -> Void) async throws -> Void)
    async rethrows
{
    try await testGracefulShutdown { trigger in try await body { trigger.triggerGracefulShutdown() } }
}
