import Logging

extension Manifold {
    /// Declares a manifold whose worker is another engine with its own manifolds. Other manifolds can use this inner
    /// engine.
    ///
    /// ```swift
    /// Manifold.nested("tenant-7", passing: .database, .cache.deferred) { database, cache in
    ///     Manifold.importer(of: 7)
    ///     Manifold.indexer(of: 7)
    /// }
    /// ```
    ///
    /// The manifolds of the inner engine can need the resources in `input` under the same names. The whole inner engine
    /// stops before the provider of a required resource stops. If a resource is passed as `.optional` or `.deferred`,
    /// the inner engine continues to run when the provider stops. Only the inner manifolds that need the resource stop
    /// or restart.
    ///
    /// The manifold becomes ready when the inner engine has settled (see `Engine.settled()`) and all inner manifolds
    /// listed in `until` are ready. Before that, `Engine.why(_:)` says what is missing. The manifold stays ready if an
    /// inner manifold fails later, but its report and its explanation show this.
    ///
    /// The inner engine shuts down together with the outer one. If an error ends the inner engine, this manifold has
    /// failed. The outer engine's reports, methods, log and metrics name inner manifolds by their path, such as `tenant-7/importer`.
    ///
    /// - Parameters:
    ///   - resource: The resource under which other manifolds can use the inner engine. Its name becomes the name of
    ///     the manifold.
    ///   - input: The resources of the outer engine that the inner one can use.
    ///   - names: The names of inner manifolds. This manifold is not ready before all of them are ready.
    ///   - configuration: The configuration of the inner engine.
    ///   - fileID: The file of the declaration, which error messages show. Do not pass this argument.
    ///   - line: The line of the declaration, which error messages show. Do not pass this argument.
    ///   - graph: Creates the inner manifolds. This closure is called at each start of the manifold, and when an agent checks or reloads its graph.
    public static func nested<each I: PassedInput>(
        _ resource: Resource<Engine>,
        passing input: repeat each I,
        until names: [String] = [],
        configuration: EngineConfiguration = EngineConfiguration(),
        fileID: StaticString = #fileID,
        line: UInt = #line,
        @GraphBuilder graph: @escaping @Sendable (repeat (each I).Passed) throws -> Graph
    ) -> Manifold {
        let site = "\(fileID):\(line)"
        var edges: [InputEdge] = []
        for one in repeat each input { edges.append(contentsOf: one.passedEdges) }
        let nesting = Nesting(awaited: names, configuration: configuration) { values in
            func required() throws -> InputValues {
                guard let values else { throw InputError.notAvailable(resource.name) }
                return values
            }
            return try Graph.$isBeingDeclared.withValue(true) {
                try graph(repeat try (each input).passed(from: required()))
            }
        }
        var manifold = Manifold(
            name: resource.name,
            site: site,
            edges: edges,
            outputType: Engine.self,
            start: { values in
                var passed: [Manifold] = []
                for one in repeat each input { passed.append(try one.manifold(from: values, site: site)) }
                let inner = try nesting.graph(values)
                let engine = await values.engine.makeNested(configuration, for: values.worker)
                try await engine.install(inner, with: passed, from: values)
                return StartedWorker(
                    worker: NestedEngine(engine: engine, names: names),
                    output: { TypedOutput(engine) }
                )
            }
        )
        manifold.readiness = .signalled
        manifold.nesting = nesting
        // The inner engine limits the stop of each of its workers.
        manifold.deadlines.graceful = .longestDelay
        return manifold
    }

    /// Declares a manifold called `name` that runs an inner engine with its own manifolds.
    ///
    /// The other parameters are the same as for the method that takes a `Resource<Engine>`. Other manifolds can need
    /// the inner engine as a `Resource<Engine>` with this name.
    public static func nested<each I: PassedInput>(
        _ name: String,
        passing input: repeat each I,
        until names: [String] = [],
        configuration: EngineConfiguration = EngineConfiguration(),
        fileID: StaticString = #fileID,
        line: UInt = #line,
        @GraphBuilder graph: @escaping @Sendable (repeat (each I).Passed) throws -> Graph
    ) -> Manifold {
        .nested(
            Resource<Engine>(name),
            passing: repeat each input,
            until: names,
            configuration: configuration,
            fileID: fileID,
            line: line,
            graph: graph
        )
    }
}

/// The arguments of `Manifold.nested` that a reload compares.
final class Nesting: Sendable {
    let awaited: Set<String>
    /// The configuration without its seed, which is random by default.
    let configuration: EngineConfiguration
    /// Without values, this throws unless the manifold has no inputs.
    let graph: @Sendable (InputValues?) throws -> Graph

    init(
        awaited: [String],
        configuration: EngineConfiguration,
        graph: @escaping @Sendable (InputValues?) throws -> Graph
    ) {
        var configuration = configuration
        configuration.seed = 0
        (self.awaited, self.configuration, self.graph) = (Set(awaited), configuration, graph)
    }
}

private struct NestedEngine: Worker {
    let engine: Engine
    /// The names of the inner manifolds that must be ready before this worker reports that it is ready.
    let names: [String]

    func run(_ context: WorkerContext) async throws {
        let engine = self.engine
        let running = Task(name: "\(context.manifold) inside", executorPreference: WorkerThreads.shared) {
            try await engine.run()
        }
        let explaining = Task.detached(executorPreference: WorkerThreads.shared) {
            await self.reportMissing(to: context)
        }
        // Do not use a task group for these tasks, because it would wait for all of them. This method must return as
        // soon as `running` has ended.
        let tasks = [
            explaining,
            Task.detached(executorPreference: WorkerThreads.shared) {
                // `settled` and `ready` throw an error only if the inner engine ends or this task is cancelled. Then
                // the worker cannot become ready.
                guard (try? await engine.settled()) != nil, (try? await engine.wait(for: .ready(self.names))) != nil
                else { return }
                explaining.cancel()
                context.ready()
            },
            Task.detached(executorPreference: WorkerThreads.shared) {
                await context.stop.drainRequested()
                guard !context.stop.isRequested, !Task.isCancelled else { return }
                await engine.drain()
                context.finishedDraining()
            },
            Task.detached(executorPreference: WorkerThreads.shared) {
                await context.stop.wait()
                engine.shutdown()
            },
        ]
        defer { for task in tasks { task.cancel() } }
        try await withTaskCancellationHandler {
            try await running.value
        } onCancel: {
            running.cancel()
        }
    }

    /// Tells the outer engine what this worker still waits for. Checks this again each time an inner manifold has
    /// failed or finished, or was parked or abandoned.
    private func reportMissing(to context: WorkerContext) async {
        // Subscribe before the first check, so that no change is missed.
        let events = self.engine.observe()
        var last = await self.engine.missing(self.names)
        if let last { context.waits(for: last) }
        for await event in events where [.failed, .parked, .finished, .abandoned].contains(event.kind) {
            let missing = await self.engine.missing(self.names)
            if let missing, missing != last { context.waits(for: missing) }
            last = missing
        }
    }
}

extension Engine {
    /// Creates the engine that a worker of this one runs.
    fileprivate func makeNested(_ configuration: EngineConfiguration, for worker: WorkerHandle) -> Engine {
        let path = self.workerLog.pathPrefix + worker.log.manifold
        var logger = self.logger
        logger[metadataKey: "engine"] = "\(path)"
        let inner = Engine(
            configuration,
            logger: logger,
            metrics: self.metricsFactory,
            clock: self.clock,
            pathPrefix: "\(path)/",
            ancestors: self.ancestors + [(self.events, self.workerLog.pathPrefix)]
        )
        inner.assumeIsolated { [parkReason] in $0.parkReason = parkReason }
        if self.slots[worker.id].handle === worker { self.nested[worker.id] = inner }
        return inner
    }

    fileprivate func install(_ graph: Graph, with passed: [Manifold], from values: InputValues) throws(InstallError) {
        try self.install(passed + graph.manifolds)
        (self.declaredNames, self.outerValues) = (graph.names, values)
    }

    /// The running inner engines, by the names of their manifolds.
    package var nestedEngines: [String: Engine] {
        Dictionary(uniqueKeysWithValues: self.nested.map { (self.machine.nodes[$0].name, $1) })
    }

    /// Splits a path into a manifold that runs an inner engine, and the rest. Nil if `path` does not lead into such a manifold.
    func split(_ path: String) -> (parent: ManifoldID, rest: String)? {
        guard self.machine.ids[path].flatMap({ self.machine.nodes[$0].manifold }) == nil else { return nil }
        for slash in path.indices where path[slash] == "/" {
            guard let id = self.machine.ids[String(path[..<slash])], self.machine.nodes[id].manifold?.isNested == true
            else { continue }
            return (id, String(path[slash...].dropFirst()))
        }
        return nil
    }

    /// Returns the innermost running engine on a path, the rest of the path, and the part before that.
    ///
    /// All engines share one executor, so an engine can use the result with `assumeIsolated`.
    package func resolve(_ path: String) -> (engine: Engine, name: String, prefix: String) {
        guard let (parent, rest) = self.split(path), let inner = self.nested[parent] else { return (self, path, "") }
        let found = inner.assumeIsolated { $0.resolve(rest) }
        return (found.engine, found.name, "\(self.machine.nodes[parent].name)/\(found.prefix)")
    }

    /// Asks all workers to finish their current work, and waits for those with a drain deadline. The workers continue
    /// to run until `shutdown()` is called.
    fileprivate func drain() async {
        self.process(.drain)
        try? await self.wait(for: .drained)
    }

    /// Describes what is missing before the worker that runs this engine can report that it is ready. Nil if nothing is
    /// missing.
    ///
    /// If a manifold in `names` is not ready, the text contains the first such manifold and its root cause. If all of
    /// them are ready but others are still starting or stopping, the text says that the inner engine must settle.
    fileprivate func missing(_ names: [String]) -> String? {
        for name in names {
            if self.isReady(name) { continue }
            let cause = self.rootCause(of: name)
            return cause.name == name ? cause.text : "\(name), which waits for \(cause.text)"
        }
        return self.machine.isSettled ? nil : "the inner engine to settle"
    }
}
