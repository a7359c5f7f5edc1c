public import DependencyEngine
import FoundationEssentials
import HoldfastUtilities
import Logging

/// The settings of all plugins, from the configuration file of the program that loads them.
///
/// The program passes them to `PluginLoader` as a `Watched`, and changes this value when it reads the file again. A
/// plugin receives its own settings through `PluginContext.settings(_:)`.
public struct PluginSettings: Sendable, Hashable {
    /// The path of the configuration file, for error messages.
    public var file: String
    /// The settings of each plugin, as the text of a JSON object. The key is the name of the plugin's file without `.so`.
    public var plugins: [String: [UInt8]]

    /// Creates settings. By default, they are empty.
    public init(file: String = "", plugins: [String: [UInt8]] = [:]) {
        self.file = file
        self.plugins = plugins
    }

    func decode<Settings: Decodable>(_ type: Settings.Type, for plugin: String) throws(PluginSettingsError) -> Settings
    {
        do {
            return try JSONDecoder().decode(type, from: Data(self.plugins[plugin] ?? Array("{}".utf8)))
        } catch {
            throw PluginSettingsError(file: self.file, plugin: plugin, cause: error)
        }
    }
}

/// The settings of a plugin are not valid.
public struct PluginSettingsError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The path of the configuration file.
    public var file: String
    /// The name of the plugin in this file.
    public var plugin: String
    /// The setting that is not valid, such as `interval`, or `server.port` for a setting in an inner object. Empty if the
    /// error does not belong to a single setting.
    public var key: String
    /// What is wrong.
    public var problem: String

    init(file: String, plugin: String, cause: any Error) {
        var path: [any CodingKey] = []
        var problem = "\(cause)"
        switch cause as? DecodingError {
        case .keyNotFound(let key, let context)?:
            path = context.codingPath + [key]
            problem = "it is missing"
        case .typeMismatch(_, let context)?, .valueNotFound(_, let context)?, .dataCorrupted(let context)?:
            path = context.codingPath
            problem = context.debugDescription
        default: break
        }
        self.file = file
        self.plugin = plugin
        self.key = path.map(\.stringValue).joined(separator: ".")
        self.problem = problem
    }

    /// One sentence with the file, the setting and the problem.
    public var description: String {
        let setting = ["plugins", self.plugin, self.key].filter { !$0.isEmpty }.joined(separator: ".")
        return "\(self.file): \"\(setting)\" is not valid: \(self.problem)"
    }
}

extension PluginContext {
    /// Declares a manifold that provides the settings of this plugin, decoded from the program's configuration file.
    ///
    /// When the settings in the file change, the manifold restarts, and so do the manifolds that need it. With
    /// `.optional.live` or `.deferred`, a manifold receives the new settings without a restart. If new settings are not
    /// valid, the manifold logs an error and keeps the old ones.
    ///
    /// If the file has no settings for this plugin, an empty object is decoded. Settings that `Settings` does not contain
    /// are ignored.
    ///
    /// - Throws: an error if the settings are not valid now. If `EnginePlugin.graph(_:)` throws this error, the plugin is
    ///   rejected.
    public func settings<Settings: Decodable & Equatable & Sendable>(
        _ resource: Resource<Settings>,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) throws(PluginSettingsError) -> Manifold {
        let plugin = self.name.hasSuffix(".so") ? String(self.name.dropLast(3)) : self.name
        let all = self.allSettings
        let latest = Locked(try all.current.decode(Settings.self, for: plugin))
        return Manifold(
            resource,
            start: { SettingsWorker(plugin: plugin, all: all, latest: latest, settings: latest.withLock { $0 }) },
            provides: { $0.settings },
            fileID: fileID,
            line: line
        )
    }
}

/// Provides the settings of a plugin, and restarts when they have changed.
private struct SettingsWorker<Settings: Decodable & Equatable & Sendable>: Worker {
    let plugin: String
    let all: Watched<PluginSettings>
    /// The last valid settings. They are stored outside the worker, because the settings in the file may not be valid
    /// when the worker restarts.
    let latest: Locked<Settings>
    let settings: Settings

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            for await all in self.all.changes() {
                let new: Settings
                do throws(PluginSettingsError) {
                    new = try all.decode(Settings.self, for: self.plugin)
                } catch {
                    context.logger.error("keeping the old settings of the plugin: \(error)")
                    continue
                }
                self.latest.withLock { $0 = new }
                guard new == self.settings else { throw Verdict.bounce("the settings of the plugin have changed") }
            }
        }
    }
}
