import ServiceLifecycleTestKit

/// Runs `body` with a graceful shutdown of its own, which hides that of an enclosing `ServiceGroup`. `body` receives the function that begins it.
///
/// ServiceLifecycle offers this only in its test kit. A `ServiceGroup` for each worker would need more than 25 KB of memory.
func withOwnGracefulShutdown(_ body: @Sendable (_ shutDown: @escaping @Sendable () -> Void) async throws -> Void)
    async rethrows
{
    try await testGracefulShutdown { trigger in try await body { trigger.triggerGracefulShutdown() } }
}
