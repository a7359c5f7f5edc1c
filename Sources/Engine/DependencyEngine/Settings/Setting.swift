/// A program's settings, or a part of them such as `settings.http.port`, as the input of a manifold.
///
/// The start function receives the value with which the manifold was declared. If a reload declares it with another value, it restarts,
/// even if it has failed. Thread-safe.
@dynamicMemberLookup
public struct Setting<Value: Equatable & Sendable>: Input {
    private let value: Value
    private var latest: (@Sendable () -> Value?)?

    /// Creates settings that never change, for example for a test.
    public init(_ value: Value) { self.value = value }

    /// The value with which the graph is declared. For the whole settings, a running worker gets those of the latest reload instead.
    public var current: Value {
        Graph.isBeingDeclared ? self.value : self.latest?() ?? self.value
    }

    /// Calls a closure that declares a graph for `value`. Running workers later get the result of `latest` as `current`.
    package static func declare(_ value: Value, latest: @escaping @Sendable () -> Value?, graph: (Self) throws -> Graph)
        rethrows -> Graph
    {
        var setting = Self(value)
        setting.latest = latest
        return try Graph.$isBeingDeclared.withValue(true) { try graph(setting) }
    }

    /// A part of the value. Reloads do not change it.
    public subscript<Part>(dynamicMember path: KeyPath<Value, Part>) -> Setting<Part> {
        Setting<Part>(self.value[keyPath: path])
    }

    /// Passes the value to the manifold, so that a reload can compare it.
    @_documentation(visibility: internal)
    public var edges: [InputEdge] { [InputEdge(setting: self.value)] }

    /// Returns the value.
    @_documentation(visibility: internal)
    public func received(from values: InputValues) -> Value { self.value }
}

/// The value that a setting had when a manifold was declared. A reload compares it with the new value.
final class DeclaredSetting: Equatable, Sendable {
    let value: any Sendable

    init(_ value: some Sendable) { self.value = value }

    static func == (left: DeclaredSetting, right: DeclaredSetting) -> Bool { areEqual(left.value, right.value) }
}

/// Compares values of unknown types. Returns false unless the first is `Equatable`, and the second has its type.
package func areEqual(_ left: Any, _ right: Any) -> Bool {
    func compare<Value: Equatable>(_ left: Value) -> Bool { (right as? Value).map { $0 == left } ?? false }
    return (left as? any Equatable).map { compare($0) } ?? false
}

extension Graph {
    /// True while a closure declares a graph. Such a closure must see only one version of the settings.
    @TaskLocal static var isBeingDeclared = false
}
