/// Something that a manifold needs. Pass inputs as `needs:` when you declare a manifold.
///
/// Usually this is a `Resource`, one of its variants such as `.optional`, or `.all(of:)`. Only the engine's own types
/// conform to this protocol.
public protocol Input: Sendable {
    /// The type of the argument that the start function receives for this input.
    associatedtype Received: Sendable

    /// Not part of the public interface.
    var _definition: _InputDefinition<Received> { get }
}

/// What the engine needs to know about an `Input`. Not part of the public interface.
public struct _InputDefinition<Received: Sendable> {
    fileprivate let edges: [InputEdge]
    fileprivate let receive: (InputValues) throws -> Received

    package init(_ edges: [InputEdge], receive: @escaping (InputValues) throws -> Received) {
        (self.edges, self.receive) = (edges, receive)
    }
}

extension Input {
    /// The dependencies that this input adds to the manifold: one for each resource or `ResourceGroup`.
    package var edges: [InputEdge] { self._definition.edges }

    /// Returns the argument that the start function receives for this input. Throws an error if a required value is not
    /// available.
    package func received(from values: InputValues) throws -> Received { try self._definition.receive(values) }
}

/// How a manifold depends on an input.
@nonexhaustive public enum InputKind: String, Sendable, Hashable, Codable, CaseIterable {
    /// The manifold runs only while the provider is ready.
    case required
    /// The manifold also runs without the provider. It restarts when the provider becomes ready, stops or restarts.
    case optional
    /// The manifold receives a handle, which contains a value while the provider is ready. The manifold also runs
    /// without the provider, and does not restart when the provider starts, stops or restarts.
    case deferred
    /// The manifold starts only while the provider is ready. It receives a handle, and keeps running when the provider
    /// stops.
    case after

    /// Whether the manifold starts only while the provider is ready.
    package var isRequiredAtStart: Bool { self == .required || self == .after }
}

/// A dependency of a manifold on one resource, or on all members of a `ResourceGroup`. Inputs such as `Resource` and
/// `GroupInput` create these values.
package struct InputEdge: Sendable {
    /// The name of the resource or of the group.
    package var name: String
    /// The name as it was written in the declaration, before the engine added a prefix such as `tenants/north/`.
    let declaredName: String
    /// How the manifold depends on the resource.
    package let kind: InputKind
    /// The type of the value that the manifold expects. `Engine.install` throws an error if the provider declares
    /// another type.
    package let valueType: any Sendable.Type
    /// Whether `name` is the name of a `ResourceGroup`. If so, the manifold depends on all members of the group.
    package let isGroup: Bool
    /// Set if the input is a `Setting`. Such an input has a value of its own, and depends on no manifold.
    private(set) var setting: DeclaredSetting?

    /// How many of the manifold's innermost scopes the search for this name leaves out.
    var skippedScopes: Int = 0

    /// Whether the input is the engine itself.
    private(set) var isEngine = false

    /// Whether the input refers to a manifold or a group.
    var isDependency: Bool { self.setting == nil && !self.isEngine }

    static var engine: InputEdge {
        var edge = InputEdge(name: "", kind: .optional, valueType: Engine.self)
        edge.isEngine = true
        return edge
    }

    /// The dependency on the holder of a lease that the engine adds to the manifolds that a covered worker installs.
    static func cover(by holder: String) -> InputEdge {
        var edge = InputEdge(name: "", kind: .required, valueType: NamedInputs.self)
        edge.name = holder
        return edge
    }

    init(_ setting: DeclaredSetting) {
        self.init(name: "", kind: .optional, valueType: Void.self)
        self.setting = setting
    }

    package init(name: String, kind: InputKind, valueType: any Sendable.Type, isGroup: Bool = false) {
        self.name = name
        self.declaredName = name
        self.kind = kind
        self.valueType = valueType
        self.isGroup = isGroup
    }
}

/// The values of all inputs of a manifold, for one call of its start function.
package struct InputValues: Sendable {
    /// What the manifold receives from one provider.
    struct Entry: Sendable {
        enum Content: Sendable {
            /// The value of a required or optional input.
            case value(any Output)
            case member(any Output, group: String)
            /// The cell that contains the provider's current value, for an input that is received as a `Deferred`.
            case deferred(OutputCell)
            /// The value of the input `.engine`.
            case engine(Engine)
        }

        let provider: String
        let content: Content
    }

    /// The values of the inputs. This is an array, because a manifold has so few inputs that a linear search is faster
    /// than a dictionary. An optional input has no entry if its provider was not ready.
    let entries: [Entry]
    /// The worker that is starting.
    let worker: WorkerHandle

    /// Returns the name of an input including its prefix, such as `tenants/north/database` for the declared name
    /// `database`.
    func fullName(of name: String, isGroup: Bool = false) -> String {
        guard self.worker.manifold.prefix != nil else { return name }
        return self.worker.manifold.edges.first { $0.declaredName == name && $0.isGroup == isGroup }?.name ?? name
    }

    func value<Value: Sendable>(of name: String, as type: Value.Type) -> Value? {
        let name = self.fullName(of: name)
        for entry in self.entries where entry.provider == name {
            if case .value(let output) = entry.content { return output.value(as: type) }
        }
        return nil
    }
}

/// A value that a worker provides to other manifolds. This protocol hides the type of the value. Only `TypedOutput`
/// conforms to it.
///
/// The value is stored in an object, and not as `any Sendable`, for two reasons. Casting an object to
/// `TypedOutput<Value>` is much faster than casting an `any Sendable` to `Value`. It also succeeds only if the types
/// are equal, whereas an `any Sendable` that contains a `Value` can be cast to `Value?` too.
package protocol Output: AnyObject, Sendable {}

extension Output {
    /// Returns the value, or nil if it has another type. `Engine.install` has checked the types, so the inputs of an
    /// installed manifold always have the expected type.
    func value<Value: Sendable>(as type: Value.Type) -> Value? {
        (self as? TypedOutput<Value>)?.value
    }
}

/// An `Output` whose value has the type `Value`.
@usableFromInline final class TypedOutput<Value: Sendable>: Output {
    @usableFromInline let value: Value

    init(_ value: Value) {
        self.value = value
    }
}

extension InputValues {
    /// The manifold that starts.
    package var manifold: Manifold { self.worker.manifold.value }
}

extension EngineError {
    static func missingInput(_ name: String) -> Self { .notReady(manifold: name, cause: "it has provided no value") }
}
