/// A typed name for what a manifold provides. A resource is also a required input: a manifold that needs it runs only
/// while the provider is ready.
///
/// Declare each resource once, next to its type:
/// `extension Input where Self == Resource<Database> { static var database: Self { .init("database") } }`.
public struct Resource<Value: Sendable>: Input, Hashable {
    /// The name, which is also the name of the manifold that provides the resource.
    public let name: String

    /// Creates a resource. The name must be unique within an engine.
    public init(_ name: String) {
        self.name = name
    }

    /// An optional input for this resource. The manifold also runs without the provider. The start function receives
    /// `Value?`.
    public var optional: OptionalInput<Value> { OptionalInput(resource: self) }

    /// A deferred input for this resource. The start function receives `Deferred<Value>`, a handle that contains the
    /// value while the provider is ready.
    public var deferred: DeferredInput<Value> { DeferredInput(resource: self, kind: .deferred) }

    /// An input that is required only at the start. The manifold starts after the provider is ready, and keeps running
    /// while the provider restarts. The start function receives `Deferred<Value>`.
    public var after: DeferredInput<Value> { DeferredInput(resource: self, kind: .after) }

    /// Returns the resource with this name under `prefix`. Use the result to refer to the resource from outside the
    /// graph with that prefix.
    public func under(_ prefix: String) -> Resource { Resource("\(prefix)/\(self.name)") }

    /// Not part of the public interface.
    public var _definition: _InputDefinition<Value> {
        _InputDefinition([InputEdge(name: self.name, kind: .required, valueType: Value.self)]) { values in
            guard let value = values.value(of: self.name, as: Value.self) else {
                throw EngineError.missingInput(self.name)
            }
            return value
        }
    }
}

/// A resource that a manifold uses if it is available.
///
/// The manifold restarts when the provider becomes ready, stops or restarts. If several optional inputs become ready
/// within `EngineConfiguration.settleWindow`, it restarts only once. If the provider is itself about to restart, the
/// manifold keeps running without the input until that restart is over.
public struct OptionalInput<Value: Sendable>: Input, Hashable {
    let resource: Resource<Value>

    /// Not part of the public interface.
    public var _definition: _InputDefinition<Value?> {
        _InputDefinition([InputEdge(name: self.resource.name, kind: .optional, valueType: Value.self)]) {
            $0.value(of: self.resource.name, as: Value.self)
        }
    }
}

/// A resource that a manifold receives as a handle. The manifold keeps running whether or not the provider is ready.
/// See `Deferred`.
public struct DeferredInput<Value: Sendable>: Input, Hashable {
    let resource: Resource<Value>
    let kind: InputKind

    /// Not part of the public interface.
    public var _definition: _InputDefinition<Deferred<Value>> {
        _InputDefinition(
            [InputEdge(name: self.resource.name, kind: self.kind, valueType: Value.self)],
            receive: self.handle
        )
    }

    private func handle(in values: InputValues) throws -> Deferred<Value> {
        let provider = values.fullName(of: self.resource.name)
        for entry in values.entries where entry.provider == provider {
            guard case .deferred(let cell) = entry.content else { continue }
            return Deferred(source: cell, clock: values.worker.engine.clock) { [weak worker = values.worker] in
                worker?.sendUnlessEnded(.awaitsInput(cell.name))
            }
        }
        throw EngineError.missingInput(self.resource.name)
    }
}

/// The engine that runs the manifold, for a worker that installs, restarts or reports on other manifolds.
///
/// This input is always available and does not depend on another manifold. The received engine belongs to this worker,
/// even if the worker passes it on:
///
/// - A resource means the same manifold in a call as in the worker's `needs:`. Other names are found in the same way.
/// - `install` and `update` add manifolds and prefixes to the worker's own scope.
/// - A lease that covers the worker also covers what it installs, and the end of the tenure removes that.
/// - If the worker stops together with others, it and its dependents stop first, so that they can still borrow values.
///
/// A worker may store the engine. The start function must not wait until its own manifold is
/// ready, because that happens only after the start function has returned. The worker's method `run` must not wait
/// until the engine has ended, because the engine waits for this method to return.
public struct EngineInput: Input, Hashable {
    /// Not part of the public interface.
    public var _definition: _InputDefinition<Engine> {
        _InputDefinition([.engine]) { values in
            for entry in values.entries { if case .engine(let engine) = entry.content { return engine } }
            throw EngineError.missingInput("the engine")
        }
    }
}

extension Input where Self == EngineInput {
    /// The engine that runs the manifold. The start function receives an `Engine`.
    public static var engine: EngineInput { EngineInput() }
}

// MARK: Several resources as one input

/// The typed name of a group of manifolds that all provide a value of the same type.
///
/// A manifold becomes a member with `joining(_:)`. A manifold that needs `.all(of: group)` receives the values of all
/// members that are ready. Members can be installed and uninstalled at any time. Declare each group once:
/// `extension ResourceGroup<Route> { static var routes: Self { .init("routes") } }`.
public struct ResourceGroup<Value: Sendable>: Sendable, Hashable {
    /// The name of the group. A manifold can have the same name without a conflict.
    public let name: String

    /// Creates a group. The name must be unique among the groups of an engine.
    public init(_ name: String) {
        self.name = name
    }
}

/// The values of all ready members of a group. The start function receives `[Value]`, ordered by the names of the
/// members.
///
/// The manifold restarts when a member becomes ready, stops or restarts. If further members are starting when one
/// becomes ready, the manifold keeps running until they are ready too, for up to five seconds. Before its first start,
/// it waits as long for all members that are starting. Before a later start, it waits only for those that it had
/// before, and those that the same reload has added. It never waits for members that are parked, on standby, in backoff
/// or waiting for an input.
public struct GroupInput<Value: Sendable>: Input, Hashable {
    let group: ResourceGroup<Value>

    /// The same input, with the full name of each member beside its value.
    public var withNames: NamedGroupInput<Value> { NamedGroupInput(group: self.group) }

    /// Not part of the public interface.
    public var _definition: _InputDefinition<[Value]> {
        _InputDefinition(self.withNames.edges) { try self.withNames.received(from: $0).map(\.value) }
    }
}

/// The names and values of all ready members of a group, ordered by the names. See `GroupInput.withNames`.
public struct NamedGroupInput<Value: Sendable>: Input, Hashable {
    let group: ResourceGroup<Value>

    /// Not part of the public interface.
    public var _definition: _InputDefinition<[(name: String, value: Value)]> {
        let edge = InputEdge(name: self.group.name, kind: .optional, valueType: Value.self, isGroup: true)
        return _InputDefinition([edge]) { values in
            let group = values.fullName(of: self.group.name, isGroup: true)
            return values.entries.sorted { $0.provider < $1.provider }.compactMap { entry in
                guard case .member(let output, group) = entry.content else { return nil }
                return output.value(as: Value.self).map { (entry.provider, $0) }
            }
        }
    }
}

/// Several required resources of one type. The start function receives `[Value]`, in the given order.
public struct AllInputs<Value: Sendable>: Input, Hashable {
    let resources: [Resource<Value>]

    /// Not part of the public interface.
    public var _definition: _InputDefinition<[Value]> {
        _InputDefinition(self.resources.flatMap(\.edges)) { values in
            try self.resources.map { try $0.received(from: values) }
        }
    }
}

extension Input {
    /// The values of all ready members of a group, as `[Value]` ordered by the members' names.
    public static func all<Value>(of group: ResourceGroup<Value>) -> Self where Self == GroupInput<Value> {
        GroupInput(group: group)
    }

    /// Several required resources, as `[Value]` in the given order.
    public static func all<Value>(of resources: Resource<Value>...) -> Self where Self == AllInputs<Value> {
        AllInputs(resources: resources)
    }

    /// Several required resources, as `[Value]` in the order of the array.
    public static func all<Value>(of resources: [Resource<Value>]) -> Self where Self == AllInputs<Value> {
        AllInputs(resources: resources)
    }
}

/// Required inputs of any type, whose values the manifold does not receive.
package struct NamedInputs: Input {
    private let inputs: [InputEdge]

    /// - Parameter isGroup: whether a name is that of a `ResourceGroup<Void>`, of which any one member is enough.
    package init(required: [String], after: [String], isGroup: (String) -> Bool) {
        self.inputs = (required + after).map { name in
            let kind: InputKind = after.contains(name) ? .after : .required
            return InputEdge(
                name: name,
                kind: kind,
                valueType: isGroup(name) ? Void.self : Self.self,
                isGroup: isGroup(name)
            )
        }
    }

    package var _definition: _InputDefinition<Void> { _InputDefinition(self.inputs) { _ in } }
}
