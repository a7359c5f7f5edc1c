/// A program's settings, or a part of them such as `settings.http.port`, as the input of a manifold.
///
/// If a reload changes the value, the manifold restarts, even if it has failed. This also applies to manifolds that a
/// worker has installed. Thread-safe.
@dynamicMemberLookup
public struct Setting<Value: Equatable & Sendable>: Input {
    private let value: Value
    private var source: SettingSource?

    /// Creates settings that never change, for example for a test.
    public init(_ value: Value) { self.value = value }

    /// The value from the latest reload of the settings. While a reload calls the closure that declares the graph of an
    /// agent or a plugin, this property already returns the new value inside that closure.
    public var current: Value {
        Graph.isBeingDeclared ? self.value : self.source?.latest().flatMap { $0 as? Value } ?? self.value
    }

    /// Calls the closure `graph` with a `Setting` for `value`, and returns the graph. During this call, the setting's
    /// `current` returns `value`. Afterwards, it returns the result of `latest`.
    package static func declare(_ value: Value, latest: @escaping @Sendable () -> Value?, graph: (Self) throws -> Graph)
        rethrows -> Graph
    {
        var setting = Self(value)
        setting.source = SettingSource { latest().map { $0 as any Sendable } }
        return try Graph.$isBeingDeclared.withValue(true) { try graph(setting) }
    }

    /// Returns one property of the value as a setting of its own, such as `settings.http`. A reload updates that
    /// setting too.
    public subscript<Part>(dynamicMember path: any KeyPath<Value, Part> & Sendable) -> Setting<Part> {
        var part = Setting<Part>(self.value[keyPath: path])
        part.source = self.source.map { whole in
            SettingSource { whole.latest().flatMap { $0 as? Value }.map { $0[keyPath: path] as any Sendable } }
        }
        return part
    }

    /// Not part of the public interface.
    public var _definition: _InputDefinition<Value> {
        _InputDefinition([InputEdge(DeclaredSetting(self.value, source: self.source))], receive: self.value(in:))
    }

    /// Returns the setting's value from the last reload before the worker was started.
    private func value(in values: InputValues) -> Value {
        guard let source = self.source else { return self.value }
        return values.worker.manifold.settings.first { $0.source === source }.flatMap { $0.value as? Value }
            ?? self.value
    }
}

extension Setting where Value: RandomAccessCollection, Value.Element: Equatable & Sendable {
    /// Gives a clear compiler error. After a reload, the position could be invalid or contain another element.
    public subscript(position: Value.Index) -> Setting<Value.Element> {
        // If the whole subscript were unavailable, Swift would silently use the one for key paths instead.
        @available(
            *,
            unavailable,
            message: "no reload updates this; write `Setting(settings.current.list[i])`"
        )
        get { fatalError() }
    }
}

/// Reads the latest value of one setting.
final class SettingSource: Sendable {
    /// Returns nil if the setting no longer exists, because its plugin was removed.
    let latest: @Sendable () -> (any Sendable)?

    init(_ latest: @escaping @Sendable () -> (any Sendable)?) { self.latest = latest }
}

/// The value of a setting in a manifold's declaration. A reload compares it with the new value.
final class DeclaredSetting: Equatable, Sendable {
    let value: any Sendable
    let source: SettingSource?

    init(_ value: any Sendable, source: SettingSource? = nil) { (self.value, self.source) = (value, source) }

    /// The same setting with the value of the latest reload.
    var latest: DeclaredSetting { self.source?.latest().map { DeclaredSetting($0, source: self.source) } ?? self }

    static func == (left: DeclaredSetting, right: DeclaredSetting) -> Bool { areEqual(left.value, right.value) }
}

/// Compares values of unknown types. Returns false unless the first is `Equatable`, and the second has its type.
package func areEqual(_ left: Any, _ right: Any) -> Bool {
    func compare<Value: Equatable>(_ left: Value) -> Bool { (right as? Value).map { $0 == left } ?? false }
    return (left as? any Equatable).map { compare($0) } ?? false
}

extension Graph {
    /// True while a closure declares a graph. `Setting.current` then returns the value that was passed to the closure,
    /// so that the closure cannot mix old and new settings.
    @TaskLocal static var isBeingDeclared = false
}
