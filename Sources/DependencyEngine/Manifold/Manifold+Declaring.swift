import HoldfastUtilities
public import ServiceLifecycle

extension Manifold {
    /// Declares the manifold that provides `resource`. This is the basic form. All other forms, such as `job` and
    /// `computed`, create the worker for you.
    ///
    /// - Parameters:
    ///   - resource: What the manifold provides. Its name becomes the name of the manifold.
    ///   - input: What the manifold needs. Each input becomes an argument of `start`.
    ///   - start: Creates the worker. The engine cancels this call if it takes too long, or if the manifold must stop.
    ///   - ready: Checks whether the worker is ready, and throws an error if not. The engine calls this closure
    ///     repeatedly until it succeeds. With `.liveness(.probed())`, it keeps calling it.
    ///   - provides: Returns what the worker provides to other manifolds. The engine calls this closure when the worker
    ///     is ready.
    ///   - fileID: The file of the declaration, which error messages show. Do not pass this argument.
    ///   - line: The line of the declaration, which error messages show. Do not pass this argument.
    public init<each I: Input, W: Worker, Provided: Sendable>(
        _ resource: Resource<Provided>,
        needs input: repeat each I,
        start: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> W,
        ready: (@Sendable @concurrent (W) async throws -> Void)? = nil,
        provides: @escaping @Sendable (W) -> Provided,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) {
        let wrap = Self.wrapper(ready: ready, provides: provides)
        self.init(resource, site: "\(fileID):\(line)", edges: Self.edges(repeat each input), isProbed: ready != nil) {
            wrap(try await start(repeat (each input).received(from: $0)))
        }
    }

    /// Declares a manifold that provides no value. Other manifolds can still need it as a `Resource<Void>`.
    ///
    /// The parameters have the same meaning as for a manifold that provides a value.
    public init<each I: Input, W: Worker>(
        _ name: String,
        needs input: repeat each I,
        start: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> W,
        ready: (@Sendable @concurrent (W) async throws -> Void)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) {
        self.init(
            Resource<Void>(name),
            needs: repeat each input,
            start: start,
            ready: ready,
            fileID: fileID,
            line: line
        )
    }

    /// Declares the manifold that provides `resource`, which has no value.
    ///
    /// The parameters have the same meaning as for a manifold that provides a value.
    public init<each I: Input, W: Worker>(
        _ resource: Resource<Void>,
        needs input: repeat each I,
        start: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> W,
        ready: (@Sendable @concurrent (W) async throws -> Void)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) {
        self.init(
            resource,
            needs: repeat each input,
            start: start,
            ready: ready,
            provides: { _ in },
            fileID: fileID,
            line: line
        )
    }

    /// Declares a manifold that runs a `Service` of swift-service-lifecycle, and provides `resource`.
    ///
    /// `start` must create a new service each time, because a service can run only once. To stop the service, the
    /// engine triggers its graceful shutdown. If that takes too long, the service is cancelled. A service that returns
    /// before it was asked to stop has failed, and restarts. Declare work that ends by itself with `job`.
    ///
    /// The service runs on Swift's threads, as in a `ServiceGroup`, so it must not block.
    ///
    /// There are two ways to declare a service that needs time to become ready. `ready` checks whether the service is
    /// ready, and throws an error if not. Or the service itself calls `WorkerContext.current?.ready()`, and the
    /// manifold is declared with `.readiness(.signalled)`.
    public static func service<each I: Input, S: Service, Provided: Sendable>(
        _ resource: Resource<Provided>,
        needs input: repeat each I,
        start: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> S,
        ready: (@Sendable @concurrent (S) async throws -> Void)? = nil,
        provides: @escaping @Sendable (S) -> Provided,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        let wrap = Self.wrapper(
            ready: Self.probe(ready) { (worker: HostedService<S>) in worker.service },
            provides: { provides($0.service) },
            // In a task that prefers an executor, `merge` of swift-async-algorithms can deadlock when it is cancelled,
            // and most services use it through `cancelOnGracefulShutdown()`.
            usesSwiftThreads: true
        )
        let (site, edges) = ("\(fileID):\(line)", Self.edges(repeat each input))
        return Manifold(resource, site: site, edges: edges, isProbed: ready != nil) {
            wrap(HostedService(service: try await start(repeat (each input).received(from: $0))))
        }
    }

    /// Declares a manifold that runs a `Service` of swift-service-lifecycle, and provides no value.
    public static func service<each I: Input, S: Service>(
        _ name: String,
        needs input: repeat each I,
        start: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> S,
        ready: (@Sendable @concurrent (S) async throws -> Void)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .service(
            Resource<Void>(name),
            needs: repeat each input,
            start: start,
            ready: ready,
            provides: { _ in },
            fileID: fileID,
            line: line
        )
    }

    /// Declares a manifold that provides an existing value. The manifold is ready as soon as it starts, and does not
    /// fail by itself.
    public static func constant<Value: Sendable>(
        _ resource: Resource<Value>,
        _ value: Value,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        var manifold = Manifold.computed(resource, compute: { value }, fileID: fileID, line: line)
        if value is any Equatable { manifold.settings = [DeclaredSetting(value)] }
        return manifold
    }

    /// Declares a manifold that provides a value, which `compute` creates from the inputs.
    ///
    /// ```swift
    /// Manifold.computed(.greeting, needs: .settings) { settings in "Hello \(settings.name)" }
    /// ```
    ///
    /// The value is computed again when an input has restarted. If `compute` throws an error, the manifold has failed.
    /// The optional closure `ready` checks whether the value can be used, and throws an error if not. See `Readiness`
    /// and `Liveness`.
    public static func computed<each I: Input, Value: Sendable>(
        _ resource: Resource<Value>,
        needs input: repeat each I,
        compute: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Value,
        ready: (@Sendable @concurrent (Value) async throws -> Void)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        var manifold = Manifold(
            resource,
            needs: repeat each input,
            start: { (received: repeat (each I).Received) in
                ValueWorker(value: try await compute(repeat each received))
            },
            ready: Self.probe(ready) { (worker: ValueWorker<Value>) in worker.value },
            provides: { $0.value },
            fileID: fileID,
            line: line
        )
        manifold.form = .value
        return manifold
    }

    /// Declares a job: work that is done once, for example the migration of a database. The manifold is ready when the
    /// work is done, and provides its result.
    ///
    /// ```swift
    /// Manifold.job("migration", needs: .database) { database in try await database.migrate() }
    /// Manifold("server", needs: .database, Resource<Void>("migration")) { database, _ in Server(database) }
    /// ```
    ///
    /// If an input stops during the work, or the engine shuts down, the work is cancelled. It begins again when the
    /// inputs are ready. If `work` throws an error, the manifold has failed, and its `RestartPolicy` applies.
    ///
    /// When the work is done, it stays done for as long as the engine runs. The manifold then no longer uses its
    /// inputs, so it stays ready if they stop or restart. It does the work again after `Engine.bounce(_:)`, and if the
    /// declaration or the settings of something that it needs change.
    ///
    /// If a lease covers the job, its work is done for one tenure. When the tenure ends, the job's dependents stop. The
    /// job does its work again in the next tenure.
    public static func job<each I: Input, Result: Sendable>(
        _ resource: Resource<Result>,
        needs input: repeat each I,
        work: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Result,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        var manifold = Manifold(
            resource,
            site: "\(fileID):\(line)",
            edges: Self.edges(repeat each input),
            isProbed: false,
            start: { values in
                let received = (repeat try (each input).received(from: values))
                let worker = JobWorker { try await work(repeat each received) }
                // This `output` is never used, because `JobWorker` passes the result to `finishJob`.
                return StartedWorker(worker: worker, output: { TypedOutput(()) })
            }
        )
        manifold.readiness = .signalled
        manifold.form = .job
        return manifold
    }

    /// Declares a job without a result, like the method that takes a resource. Others can need it as a
    /// `Resource<Void>`. If `work` returns a value, it is ignored.
    public static func job<each I: Input, Ignored>(
        _ name: String,
        needs input: repeat each I,
        work: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Ignored,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .job(
            Resource<Void>(name),
            needs: repeat each input,
            work: { (received: repeat (each I).Received) in _ = try await work(repeat each received) },
            fileID: fileID,
            line: line
        )
    }

    /// Adapts a `ready:` closure that takes a part of a worker, such as its service or value, so that it takes the
    /// worker itself.
    static func probe<W: Worker, Part: Sendable>(
        _ ready: (@Sendable @concurrent (Part) async throws -> Void)?,
        of part: @escaping @Sendable (W) -> Part
    ) -> (@Sendable @concurrent (W) async throws -> Void)? {
        guard let ready else { return nil }
        return { try await ready(part($0)) }
    }

    package init<Provided: Sendable>(
        _ resource: Resource<Provided>,
        site: String,
        edges: [InputEdge],
        isProbed: Bool,
        start: @escaping @Sendable @concurrent (InputValues) async throws -> StartedWorker
    ) {
        self.init(
            name: resource.name,
            site: site,
            edges: edges.filter(\.isDependency),
            outputType: Provided.self,
            start: start,
            readiness: isProbed ? .probed() : .started,
            hasProbe: isProbed,
            settings: edges.compactMap(\.setting),
            needsEngine: edges.contains(where: \.isEngine)
        )
    }

    /// Returns a function that creates the `StartedWorker` for a worker.
    package static func wrapper<W: Worker, Provided: Sendable>(
        ready: (@Sendable @concurrent (W) async throws -> Void)?,
        provides: @escaping @Sendable (W) -> Provided,
        usesSwiftThreads: Bool = false
    ) -> @Sendable (W) -> StartedWorker {
        // Most workers are not a `ReportingWorker`. Check this once for each declaration, so that their starts can skip
        // the cast below, which is slow.
        let canReport = W.self is any ReportingWorker.Type
        let canWait = W.self is any StandbyWorker.Type
        return { worker in
            var probe: (@Sendable @concurrent () async throws -> Void)?
            if let ready { probe = { try await ready(worker) } }
            var report: (@Sendable @concurrent () async -> [String: String])?
            if canReport, let worker = worker as? any ReportingWorker { report = { await worker.report() } }
            return StartedWorker(
                worker: worker,
                output: { TypedOutput(provides(worker)) },
                probe: probe,
                report: report,
                isStandby: canWait && (worker as? any StandbyWorker)?.beginsAsStandby == true,
                usesSwiftThreads: usesSwiftThreads
            )
        }
    }

    package static func edges<each I: Input>(_ input: repeat each I) -> [InputEdge] {
        var edges: [InputEdge] = []
        for one in repeat each input { edges.append(contentsOf: one.edges) }
        return edges
    }
}

/// Provides a value until it is asked to stop.
private struct ValueWorker<Value: Sendable>: Worker {
    let value: Value

    func run(_ context: WorkerContext) async { await context.stop.wait() }
}

/// Does the work of a job, and then provides its result until it is asked to stop.
private final class JobWorker<Result: Sendable>: Worker {
    /// Nil as soon as the work has begun. The closure captures the values of the inputs, which must be released when
    /// the work has ended.
    private let work: LockedClosure<@Sendable () async throws -> Result>

    init(_ work: @escaping @Sendable () async throws -> Result) {
        self.work = LockedClosure(work)
    }

    func run(_ context: WorkerContext) async throws {
        try await self.doWork(context)
        await context.stop.wait()
    }

    private func doWork(_ context: WorkerContext) async throws {
        guard !context.stop.isRequested, let work = self.work.replace(with: nil) else { return }
        try await context.untilStopped {
            context.finishJob(try await work())
        }
    }
}

/// Runs a `Service` as a worker.
private struct HostedService<Hosted: Service>: Worker {
    let service: Hosted

    func run(_ context: WorkerContext) async throws { try await self.service.run() }
}
