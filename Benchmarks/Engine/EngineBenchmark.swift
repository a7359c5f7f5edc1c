import DependencyEngine
import Logging
import ServiceLifecycle

/// Measures how long an engine takes to start, restart, report and stop 100, 1,000 and 10,000 workers.
struct EngineBenchmark {
    let runs: Int
    /// How many manifolds the engine runs in each measurement.
    private static let sizes = [100, 1_000, 10_000]

    private struct Sample {
        var start: Duration
        var bounce: Duration
        var report: Duration
        var shutdown: Duration
    }

    func measure() async throws -> [Figure] {
        // Discard the first sample, because the first engine of a process also initializes global state.
        _ = try await Self.sample(of: 10_000)
        var figures: [Figure] = []
        for size in Self.sizes {
            var samples: [Sample] = []
            for _ in 0..<self.runs { samples.append(try await Self.sample(of: size)) }
            figures += [
                Figure("engine.start-\(size)", unit: "ms", samples.map(\.start.inMilliseconds)),
                Figure("engine.bounce-\(size)", unit: "ms", samples.map(\.bounce.inMilliseconds)),
                Figure("engine.shutdown-\(size)", unit: "ms", samples.map(\.shutdown.inMilliseconds)),
                Figure("engine.report-\(size)", unit: "ms", samples.map(\.report.inMilliseconds)),
                // The times to start and to restart (bounce) all workers, divided by the number of manifolds. If the
                // engine scales linearly, the results are equal for all sizes.
                Figure("engine.start-each-\(size)", unit: "µs", samples.map { Self.each($0.start, of: size) }),
                Figure("engine.bounce-each-\(size)", unit: "µs", samples.map { Self.each($0.bounce, of: size) }),
            ]
        }
        return figures + (try await self.measureService())
    }

    /// Measures how long an engine takes to start two kinds of workers: those that implement the engine's own protocol
    /// `Worker`, and those that implement `Service` from swift-service-lifecycle.
    private func measureService() async throws -> [Figure] {
        let size = 1_000
        var native: [Double] = []
        var hosted: [Double] = []
        for _ in 0..<self.runs {
            native.append(Self.each(try await Self.sample(of: size).start, of: size))
            hosted.append(Self.each(try await Self.sample(of: size, kind: .service).start, of: size))
        }
        return [
            Figure("engine.native-start", unit: "µs", native),
            Figure("engine.service-start", unit: "µs", hosted),
        ]
    }

    private static func each(_ duration: Duration, of size: Int) -> Double {
        duration.inMilliseconds * 1_000 / Double(size)
    }

    private static func sample(of size: Int, kind: Kind = .native) async throws -> Sample {
        let clock = ContinuousClock()
        let engine = Engine(logger: Self.logger)
        let manifolds = Self.manifolds(size, kind)
        // Measure the start from the installation until all manifolds are ready.
        let begun = clock.now
        try await engine.install(manifolds)
        let running = Task { try await engine.run() }
        try await engine.runner.settled()
        let started = clock.now - begun
        try await Self.check(engine, startCount: 1)
        let bounced = try await clock.measure {
            try await engine.bounce(Self.name(0))
            try await engine.runner.settled()
        }
        let reported = await clock.measure { _ = await engine.report() }
        try await Self.check(engine, startCount: 2)
        let stopped = try await clock.measure {
            engine.shutdown()
            try await running.value
        }
        return Sample(start: started, bounce: bounced, report: reported, shutdown: stopped)
    }

    /// Returns the memory that an engine needs for each running manifold, in bytes.
    ///
    /// Call this only in a new process, because a process reuses the memory of earlier engines, which would make the
    /// result too small.
    static func residentBytesPerManifold(_ kind: Kind) async throws -> Int {
        let size = 10_000
        let before = try EngineMemory.residentBytes()
        let engine = Engine(logger: Self.logger)
        try await engine.install(Self.manifolds(size, kind))
        let running = Task { try await engine.run() }
        try await engine.runner.settled()
        try await Self.check(engine, startCount: 1)
        let after = try EngineMemory.residentBytes()
        engine.shutdown()
        try await running.value
        return (after - before) / size
    }

    /// Discards all log lines, so that logging is not measured.
    private static var logger: Logger { Logger(label: "bench", factory: { _ in SwiftLogNoOpLogHandler() }) }

    /// Throws an error unless all workers are running and have been started `startCount` times. Without this check, the
    /// benchmark could measure an engine that has not started all its workers.
    private static func check(_ engine: Engine, startCount: Int) async throws {
        let behind = await engine.report().manifolds.filter { $0.state != .ready || $0.startCount != startCount }
        guard behind.isEmpty else {
            throw BenchmarkError("\(behind.count) workers are not running, first \(behind[0].name): \(behind[0].state)")
        }
    }

    // MARK: The graph

    /// The protocol that the workers implement: `native` is the engine's own protocol `Worker`, and `service` is
    /// `Service` from swift-service-lifecycle.
    enum Kind: String {
        case native, service
    }

    /// Creates manifolds that depend on each other. Each manifold except the first needs one to three earlier ones. So
    /// all of them depend on the first one, directly or indirectly, and restarting the first one restarts them all.
    private static func manifolds(_ size: Int, _ kind: Kind) -> [Manifold] {
        var random = LinearCongruence(state: 42)
        return (0..<size).map { index in
            let resource = Resource<Int>(Self.name(index))
            let needed = (0..<min(index, 1 + index % 3)).map { _ in
                Resource<Int>(Self.name(random.next(below: index)))
            }
            return switch kind {
            case .native: Self.native(resource, index, needs: needed)
            case .service: Self.service(resource, index, needs: needed)
            }
        }
    }

    private static func native(_ resource: Resource<Int>, _ index: Int, needs: [Resource<Int>]) -> Manifold {
        switch needs.count {
        case 0: Manifold(resource, start: { IdleWorker() }, provides: { _ in index })
        case 1: Manifold(resource, needs: needs[0], start: { _ in IdleWorker() }, provides: { _ in index })
        case 2:
            Manifold(resource, needs: needs[0], needs[1], start: { _, _ in IdleWorker() }, provides: { _ in index })
        default:
            Manifold(
                resource,
                needs: needs[0],
                needs[1],
                needs[2],
                start: { _, _, _ in IdleWorker() },
                provides: { _ in index }
            )
        }
    }

    private static func service(_ resource: Resource<Int>, _ index: Int, needs: [Resource<Int>]) -> Manifold {
        switch needs.count {
        case 0: .service(resource, start: { IdleService() }, provides: { _ in index })
        case 1: .service(resource, needs: needs[0], start: { _ in IdleService() }, provides: { _ in index })
        case 2:
            .service(resource, needs: needs[0], needs[1], start: { _, _ in IdleService() }, provides: { _ in index })
        default:
            .service(
                resource,
                needs: needs[0],
                needs[1],
                needs[2],
                start: { _, _, _ in IdleService() },
                provides: { _ in index }
            )
        }
    }

    private static func name(_ index: Int) -> String { "worker-\(index)" }
}

private struct IdleWorker: Worker {
    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

private struct IdleService: Service {
    func run() async throws { try await gracefulShutdown() }
}

/// A random number generator that returns the same numbers in each run, so that the manifolds always have the same
/// dependencies.
private struct LinearCongruence {
    var state: UInt64

    mutating func next(below bound: Int) -> Int {
        self.state = self.state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return Int((self.state >> 33) % UInt64(bound))
    }
}
