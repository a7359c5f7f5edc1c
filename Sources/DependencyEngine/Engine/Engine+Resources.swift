// Each call that takes the name of a manifold also takes the resource that the manifold provides.

extension Engine {
    /// Restarts the provider of `resource`.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func bounce<Value>(_ resource: Resource<Value>) async throws {
        try await self.bounce(resource.name)
    }

    /// Stops the provider of `resource`, and keeps it stopped.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func park<Value>(_ resource: Resource<Value>) async throws {
        try await self.park(resource.name)
    }

    /// Allows the parked provider of `resource` to start again.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func resume<Value>(_ resource: Resource<Value>) async throws {
        try await self.resume(resource.name)
    }

    /// Treats the provider of `resource` as if its worker had thrown `error`.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func fail<Value>(_ resource: Resource<Value>, _ error: any Error) async throws {
        try await self.fail(resource.name, error)
    }

    /// Removes the provider of `resource`, and waits until its worker has ended.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func uninstall<Value>(_ resource: Resource<Value>) async throws {
        try await self.uninstall(resource.name)
    }

    /// Explains why the provider of `resource` is in its current state.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func why<Value>(_ resource: Resource<Value>) async throws -> Explanation {
        try await self.why(resource.name)
    }

    /// Returns when the providers of all given resources are ready at the same time.
    ///
    /// - Throws: The same errors as the method that takes a name.
    public func ready<each Value>(_ resource: repeat Resource<each Value>, within limit: Duration? = nil) async throws {
        var names: [String] = []
        for one in repeat each resource { names.append(one.name) }
        try await self.ready(names, within: limit)
    }
}

extension EngineReport {
    /// The report of the provider of `resource`. Nil if no manifold has its name.
    public subscript<Value>(resource: Resource<Value>) -> ManifoldReport? { self[resource.name] }
}
