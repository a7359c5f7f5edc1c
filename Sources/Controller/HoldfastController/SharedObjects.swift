import DependencyEngine
import EngineAgent
import EnginePlugins
import Logging

/// Loads the controller's plugins from the files `NAME.so`.
struct SharedObjects: SharedObjectLoader {
    /// A controller that was not linked for shared objects, as in a test, can still run external programs.
    private let loader: Result<PluginLoader, PluginHostError>

    init(logger: Logger) {
        self.loader = Result(catching: PluginHost.current).map { PluginLoader(host: $0, logger: logger) }
    }

    func load(_ file: PluginFile, faults: FaultHistory?) throws -> any EnginePlugin.Type {
        let loader = try self.loader.mapError {
            ConfigurationError("plugin \(file.name) cannot be loaded, because \($0)")
        }.get()
        if !loader.hasLoaded(file.name) { faults?.setVersion(file.checksum, of: file.name) }
        if let reason = faults?.quarantineReason(of: file.name) {
            throw ConfigurationError(
                "plugin \(file.name) was \(reason) outside its workers: replace the file with a corrected one"
            )
        }
        return try loader.load(file)
    }
}
