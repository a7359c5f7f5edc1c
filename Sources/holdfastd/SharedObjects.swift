import DependencyEngine
import EngineAgent
import EnginePlugins
import Logging

/// Loads the controller's plugins from the files `NAME.so`.
struct SharedObjects: SharedObjectLoader {
    /// The loader, or the reason why this program cannot load shared objects. A test program, for example, cannot load
    /// them. The error is stored instead of thrown, so that the controller can still run the plugins that are external
    /// programs.
    private let loader: Result<PluginLoader, PluginHostError>

    init(logger: Logger) {
        self.loader = Result(catching: PluginHost.current).map { PluginLoader(host: $0, logger: logger) }
    }

    func load(_ file: PluginFile, faults: FaultHistory?) throws -> any EnginePlugin.Type {
        let loader = try self.loader.mapError {
            ConfigurationError("plugin \(file.name) cannot be loaded, because \($0)")
        }.get()
        let loaded = loader.loadedChecksum(of: file.name)
        if loaded == nil { faults?.setVersion(file.checksum, of: file.name) }
        if let reason = faults?.quarantineReason(of: file.name) {
            throw ConfigurationError(
                "plugin \(file.name) was \(reason) outside its workers: replace the file with a corrected one"
            )
        }
        do {
            let plugin = try loader.load(file.bytes, named: file.name, checksum: file.checksum)
            guard loaded == nil || loaded == file.checksum else {
                throw PluginRejection(plugin: file.name, reason: .needsRestart)
            }
            return plugin
        } catch let error as SharedObjectError { throw ConfigurationError("plugin \(file.name) \(error.problem)") }
    }
}
