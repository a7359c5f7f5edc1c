import DependencyEngine
import HoldfastUtilities

/// While this is set, each `Setting` reads these `LoadedSettings` instead of the agent's real ones.
enum TrialSettings {
    @TaskLocal static var current: (any Sendable)?
}

/// Finds the changed keys that have no effect on any declaration. Call this after the new settings were installed.
extension ConfiguredEngine {
    /// Each trial declares the graph again. So if more keys have changed, the same key of all elements of a list or
    /// dictionary gets one trial.
    private static var mostSingleTrials: Int { 32 }

    /// - Parameter reverting: returns the new settings with the old values of some keys.
    func unusedKeys(among keys: [SettingKey], reverting: ([SettingKey]) throws -> LoadedSettings<Settings>) async
        -> [SettingKey]
    {
        let new: LoadedSettings<Settings> = self.settings
        // The key of a whole plugin changes when an operator turns it on or off.
        let keys: [SettingKey] = keys.filter { $0.count != 2 || new.instance(with: $0) == nil }
        guard !keys.isEmpty else { return [] }
        let areInstalledCurrent: @Sendable () -> Bool = await self.control.engine.runner.checkOfInstalledSettings()
        let trials: [SettingKey: [SettingKey]] = Dictionary(grouping: keys) {
            keys.count > Self.mostSingleTrials ? new.pattern(of: $0) : $0
        }
        let unused: [[SettingKey]] = trials.values.filter { trial in
            // If the old values are not valid beside the other new ones, something depends on them.
            guard let reverted = try? reverting(trial), let graph = try? self.declare(reverted, for: trial[0]),
                (try? self.declare(new, for: trial[0]))?.declaresSame(as: graph) == true
            else { return false }
            return TrialSettings.$current.withValue(reverted, operation: areInstalledCurrent)
        }
        return unused.flatMap(\.self).sorted { $0.dotted < $1.dotted }
    }

    /// Returns the graph of the agent or the plugin that has this key.
    private func declare(_ settings: LoadedSettings<Settings>, for key: SettingKey) throws -> Graph {
        let latest: @Sendable () -> LoadedSettings<Settings> = self.latest
        if let instance = settings.instance(with: key) { return try settings.graph(of: instance, latest: latest) }
        return try Setting.declare(settings.value, latest: { latest().value }, graph: self.graph)
    }
}
