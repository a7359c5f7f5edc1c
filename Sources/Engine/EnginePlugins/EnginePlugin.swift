public import DependencyEngine
public import Logging

/// The main type of a plugin, which returns the plugin's manifolds. Each plugin contains one such type, and its name
/// must be `Plugin`.
///
/// ```swift
/// enum Plugin: EnginePlugin {
///     static func graph(_ context: PluginContext) -> Graph {
///         Manifold("greeter") { GreeterWorker() }
///     }
/// }
/// ```
public protocol EnginePlugin {
    /// Returns the plugin's manifolds. Called when the plugin is added, which can happen while the engine runs.
    ///
    /// The method should return quickly and have no side effects, because the actual work belongs in the workers. If it
    /// throws an error, the plugin is rejected.
    @GraphBuilder static func graph(_ context: PluginContext) throws -> Graph
}

/// What a plugin receives when it is loaded.
public struct PluginContext: Sendable {
    /// The file name of the plugin. Reports show it as the origin of the plugin's manifolds.
    public let name: String
    /// The absolute path of the plugin's file.
    public let path: String
    /// A logger whose metadata contains the name of the plugin.
    public let logger: Logger
    /// The settings of all plugins. `settings(_:)` returns those of this plugin.
    let allSettings: Watched<PluginSettings>

    init(name: String, path: String, logger: Logger, settings: Watched<PluginSettings>) {
        self.name = name
        self.path = path
        self.allSettings = settings
        var logger = logger
        logger[metadataKey: "plugin"] = "\(name)"
        self.logger = logger
    }
}

/// The functions with which a program and its plugins exchange values. In a plugin, only the file `Entry.swift` calls
/// them. The plugin SDK (see `docs/agents/plugins.md`) adds this file to each plugin.
public enum PluginEntry {
    typealias Function = @convention(c) (UnsafeRawPointer) -> UnsafeMutableRawPointer?

    /// The C symbol of the function that the program calls after loading a plugin.
    static let symbol = "holdfast_plugin_entry"

    /// Asks the plugin for its manifolds. Returns the result as a retained pointer, which the program releases.
    ///
    /// - Parameters:
    ///   - plugin: The plugin's type `Plugin`.
    ///   - request: The argument that the program has passed to the plugin's entry point. It contains the
    ///     `PluginContext`.
    public static func answer(_ plugin: any EnginePlugin.Type, to request: UnsafeRawPointer) -> UnsafeMutableRawPointer
    {
        let context = Unmanaged<Box<PluginContext>>.fromOpaque(request).takeUnretainedValue().value
        return Unmanaged.passRetained(Box(Result { try plugin.graph(context) })).toOpaque()
    }

    /// Calls the entry point of a loaded plugin. Returns nil if the entry point returned a null pointer.
    static func call(_ entry: Function, _ context: PluginContext) -> Result<Graph, any Error>? {
        let request = Box(context)
        let answer = withExtendedLifetime(request) {
            entry(UnsafeRawPointer(Unmanaged.passUnretained(request).toOpaque()))
        }
        return answer.map { Unmanaged<Box<Result<Graph, any Error>>>.fromOpaque($0).takeRetainedValue().value }
    }

    /// An object that contains a value, so that a C function can pass the value as a pointer. The program and the
    /// plugin can both use this type, because a plugin does not contain its own copy of this module.
    private final class Box<Value: Sendable>: Sendable {
        let value: Value

        init(_ value: Value) {
            self.value = value
        }
    }
}
