import DependencyEngine
import DependencyEngineTesting
import Logging

/// Runs an engine whose clock only the test moves, and whose workers may all fail.
func withManualEngine<Result>(
    _ manifolds: [Manifold] = [],
    clock: ManualClock = ManualClock(),
    configuration: EngineConfiguration = EngineConfiguration(seed: 1),
    logger: Logger = Logger(label: "test", factory: SwiftLogNoOpLogHandler.init),
    _ body: (Engine, ManualClock) async throws -> Result
) async throws -> Result {
    try await withEngine(Graph(manifolds), clock: clock, failing: ["*"], configuration: configuration, logger: logger) {
        try await body($0, clock)
    }
}

/// Runs an engine, and installs `graph` at run time, so that the test can update and remove its prefixes.
func withTenants(_ graph: Graph, clock: ManualClock? = nil, _ body: (Engine) async throws -> Void) async throws {
    try await withEngine(clock: clock) { engine in
        try await engine.install(graph)
        try await body(engine)
    }
}

/// A worker that writes a line to a journal when it starts and when it ends.
struct Recording: Worker {
    var name: String
    var journal: Journal
    /// Called when the worker starts. If this closure throws an error, the worker fails.
    var failing: @Sendable (WorkerContext) throws -> Void = { _ in }

    func run(_ context: WorkerContext) async throws {
        self.journal.append("run \(self.name)")
        try self.failing(context)
        await context.stop.wait()
        self.journal.append("end \(self.name)")
    }
}

extension Resource where Value == String {
    static var a: Self { .init("a") }
    static var b: Self { .init("b") }
    static var c: Self { .init("c") }
}

extension Input where Self == Resource<String> {
    static var a: Self { .init("a") }
    static var b: Self { .init("b") }
    static var c: Self { .init("c") }
}

/// Creates three manifolds: `b` needs `a`, and `c` needs `b`. Each provides its name, and writes a line to `journal`
/// when it starts and when it ends.
func recordingChain(_ journal: Journal) -> [Manifold] {
    [
        Manifold(.a) {
            Recording(name: "a", journal: journal)
        } provides: {
            $0.name
        },
        Manifold(.b, needs: .a) { _ in
            Recording(name: "b", journal: journal)
        } provides: {
            $0.name
        },
        Manifold(.c, needs: .b) { _ in
            Recording(name: "c", journal: journal)
        } provides: {
            $0.name
        },
    ]
}
