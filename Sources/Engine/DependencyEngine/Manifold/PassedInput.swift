/// A resource of the outer engine that an inner engine can use. Pass it to `Manifold.nested`.
///
/// `Resource` and its `optional` and `deferred` variants conform.
public protocol PassedInput: Input {
    /// The type that the closure `graph` of `Manifold.nested` receives for this resource.
    associatedtype Passed: Sendable

    /// The dependencies that this resource adds to the manifold that runs the inner engine.
    @_documentation(visibility: internal)
    var passedEdges: [InputEdge] { get }

    /// Returns the value that the closure `graph` of `Manifold.nested` receives for this resource.
    @_documentation(visibility: internal)
    func passed(from values: InputValues) throws(InputError) -> Passed

    /// Returns a manifold that provides the same resource inside the inner engine.
    @_documentation(visibility: internal)
    func manifold(from values: InputValues, site: String) throws(InputError) -> Manifold
}

extension Resource: PassedInput {
    /// One required input. The inner engine therefore stops before the provider stops.
    @_documentation(visibility: internal)
    public var passedEdges: [InputEdge] { self.edges }

    /// Returns the provider's value.
    @_documentation(visibility: internal)
    public func passed(from values: InputValues) throws(InputError) -> Value {
        try self.received(from: values)
    }

    /// Returns a manifold that provides the value for as long as the inner engine runs.
    @_documentation(visibility: internal)
    public func manifold(from values: InputValues, site: String) throws(InputError) -> Manifold {
        .constant(self, try self.received(from: values), site: site)
    }
}

extension DeferredInput: PassedInput {
    /// One deferred input. The inner engine therefore continues to run when the provider stops.
    @_documentation(visibility: internal)
    public var passedEdges: [InputEdge] { self.edges }

    /// Returns a handle to the provider's current and future values.
    @_documentation(visibility: internal)
    public func passed(from values: InputValues) throws(InputError) -> Deferred<Value> {
        try self.received(from: values)
    }

    /// Returns a manifold that provides the same value inside the inner engine. It is ready while the provider in the
    /// outer engine is ready, and restarts when that provider restarts.
    @_documentation(visibility: internal)
    public func manifold(from values: InputValues, site: String) throws(InputError) -> Manifold {
        let outside = try self.received(from: values)
        var manifold = Manifold(
            name: self.resource.name,
            site: site,
            edges: [],
            outputType: Value.self,
            // This `output` is never used, because `Follower` passes the real value to `ready(providing:)`.
            start: { _ in Manifold.StartedWorker(worker: Follower(outside: outside), output: { TypedOutput(()) }) }
        )
        manifold.readiness = .signalled
        return manifold
    }
}

extension OptionalInput: PassedInput {
    /// One deferred input, although the resource is passed as optional. With an optional input, the whole inner engine
    /// would restart when the provider changes. With a deferred input, only the inner manifolds that need the resource
    /// restart.
    @_documentation(visibility: internal)
    public var passedEdges: [InputEdge] { self.resource.deferred.edges }

    /// Returns a handle to the provider's current and future values.
    @_documentation(visibility: internal)
    public func passed(from values: InputValues) throws(InputError) -> Deferred<Value> {
        try self.resource.deferred.received(from: values)
    }

    /// Returns a manifold that provides the same value inside the inner engine. It is ready while the provider in the
    /// outer engine is ready, and restarts when that provider restarts.
    @_documentation(visibility: internal)
    public func manifold(from values: InputValues, site: String) throws(InputError) -> Manifold {
        try self.resource.deferred.manifold(from: values, site: site)
    }
}

/// A worker of the inner engine that provides a value of the outer engine. When that value changes, the worker asks the
/// inner engine for a restart.
private struct Follower<Value: Sendable>: Worker {
    let outside: Deferred<Value>

    func run(_ context: WorkerContext) async {
        context.waits(for: "\(self.outside.source.name) in the outer engine")
        let following = Task.detached(name: "\(context.manifold) following", executorPreference: WorkerThreads.shared) {
            var isReady = false
            for await value in self.outside.changes() {
                if isReady { return context.bounce("its provider in the outer engine changed") }
                guard let value else { continue }
                isReady = true
                context.ready(providing: TypedOutput(value))
            }
        }
        await context.stop.wait()
        following.cancel()
    }
}
