import DependencyEngine
import DependencyEngineTesting
import ServiceLifecycle
import Testing

private struct Observer: Service {
    let journal: Journal

    func run() async throws {
        let prefersExecutor = withUnsafeCurrentTask { $0?.unownedTaskExecutor != nil }
        self.journal.append("\(WorkerContext.current?.manifold ?? "") prefers an executor: \(prefersExecutor)")
        try await gracefulShutdown()
    }
}

@Test("a service runs on Swift's threads, with its worker's context and graceful shutdown", .timeLimit(.minutes(1)))
func hostedService() async throws {
    let journal = Journal()
    try await withEngine([.service("web") { Observer(journal: journal) }]) { try await $0.ready("web") }
    #expect(journal.lines == ["web prefers an executor: false"])
}
