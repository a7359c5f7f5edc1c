public import CoreMetrics
public import Logging
public import ServiceLifecycle

/// Starts manifolds in the order of their dependencies. Restarts them after failures and after changes of their inputs,
/// and explains why a manifold is not running. Thread-safe.
///
/// The engine is a `Service`. A graceful shutdown asks each worker to stop after the workers that use it. If
/// the task of `run()` is cancelled, the workers are stopped without finishing their work. A Swift trap in a worker,
/// such as a failed precondition, cannot be caught and ends the process.
///
/// The engine that a worker receives with `needs: .engine` belongs to that worker. Names in its calls are relative to
/// the worker's scope, and a lease that covers the worker also covers what it installs. See `EngineInput`.
public final class Engine: Service {
    /// The version of the engine. Plugins that were built for another version are rejected.
    package static var version: String { "1.0.0-rc.4" }

    package let runner: EngineRunner
    /// The worker that has received this engine. Its scope determines what names mean.
    let owner: Caller
    /// Identifies the worker that has received this engine. Nil for the engine that a program has created.
    let worker: WorkerLog?

    /// The clock of the engine. Its time begins when the engine is created.
    public var clock: EngineClock { self.runner.clock }

    init(_ runner: EngineRunner, owner: Caller = .creator, worker: WorkerLog? = nil) {
        (self.runner, self.owner, self.worker) = (runner, owner, worker)
    }

    /// Creates an engine without manifolds. Nothing starts before `run()`.
    ///
    /// - Parameters:
    ///   - configuration: Time limits and other settings.
    ///   - logger: Logs all starts, stops and failures. The loggers of the workers use the same log handler.
    ///   - metrics: Creates the metrics of each manifold. By default, the engine records no metrics.
    ///   - clock: Measures all delays and deadlines. With a `SuspendingClock`, no time passes while the computer
    ///     sleeps.
    public convenience init(
        configuration: EngineConfiguration = EngineConfiguration(),
        logger: Logger = .current,
        metrics: (any MetricsFactory)? = nil,
        clock: any Clock<Duration> = ContinuousClock()
    ) {
        self.init(EngineRunner(configuration: configuration, logger: logger, metrics: metrics, clock: clock))
    }

    /// Creates an engine without manifolds, whose reports and log lines use `wording`.
    package convenience init(
        configuration: EngineConfiguration,
        logger: Logger,
        metrics: (any MetricsFactory)?,
        wording: any EngineWording
    ) {
        let clock = ContinuousClock()
        self.init(
            EngineRunner(configuration: configuration, logger: logger, metrics: metrics, clock: clock, wording: wording)
        )
    }

    /// Creates an engine with the given manifolds. Nothing starts before `run()`. Throws the error of the closure
    /// `graph`, or `EngineError` if the graph is not valid. Prefixes that this graph declares cannot be updated or
    /// removed later.
    ///
    /// ```swift
    /// let engine = try await Engine(logger: logger) {
    ///     Manifold.configuration
    ///     Manifold.database
    /// }
    /// ```
    public convenience init(
        configuration: EngineConfiguration = EngineConfiguration(),
        logger: Logger = .current,
        metrics: (any MetricsFactory)? = nil,
        clock: any Clock<Duration> = ContinuousClock(),
        @GraphBuilder graph: @Sendable () throws -> Graph
    ) async throws {
        self.init(configuration: configuration, logger: logger, metrics: metrics, clock: clock)
        try await self.runner.installMainGraph(graph())
    }

    /// Returns the full name of the manifold or prefix that the caller means by `name`.
    package func fullName(of name: String) async -> String { await self.runner.fullName(of: name, for: self.owner) }

    /// Runs the manifolds until a shutdown is requested or an error ends the engine. Returns when all workers have
    /// ended or were abandoned. Start functions and workers inherit the caller's task-local values.
    ///
    /// - Throws: `EngineError` if an error has ended the engine, a worker has not stopped cleanly, the configuration is
    ///   not valid, or this method was already called.
    public func run() async throws { try await self.runner.run() }

    /// Asks the engine to shut down. The engine asks each worker to stop after the workers that use it. This
    /// method returns immediately. `run()` returns when all workers have ended or were abandoned. You can call this
    /// method from any thread, and repeatedly.
    public func shutdown() {
        self.runner.post(.shutdown(.graceful))
    }

    /// Returns all future events of the engine and its manifolds. If a reader is more than 1,024 events behind, it
    /// misses the oldest ones.
    public func observe() -> AsyncStream<EngineEvent> { self.runner.observe(capacity: 1024) }
}
