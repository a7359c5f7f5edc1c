public import DependencyEngine

/// Passes the type of a plugin from its shared object to the program. Only the file `Entry.swift` of the plugin SDK
/// uses this class.
///
/// Both the plugin and the program can use the class, because a plugin does not contain its own copy of this module.
public final class PluginEntry {
    typealias Function = @convention(c) () -> UnsafeMutableRawPointer?

    /// The C symbol of the function that the program calls after loading a plugin.
    static let symbol = "holdfast_plugin_entry"

    private let plugin: any EnginePlugin.Type

    private init(_ plugin: any EnginePlugin.Type) { self.plugin = plugin }

    /// Wraps the plugin's type in an object, and returns a retained pointer to that object. The program that loads the
    /// plugin releases it.
    public static func answer(_ plugin: any EnginePlugin.Type) -> UnsafeMutableRawPointer {
        Unmanaged.passRetained(PluginEntry(plugin)).toOpaque()
    }

    /// Calls the entry point of a loaded plugin. Returns nil if the entry point returned a null pointer.
    static func call(_ entry: Function) -> (any EnginePlugin.Type)? {
        entry().map { Unmanaged<PluginEntry>.fromOpaque($0).takeRetainedValue().plugin }
    }
}
