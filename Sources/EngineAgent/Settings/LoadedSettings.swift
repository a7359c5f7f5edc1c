package import DependencyEngine
import FoundationEssentials
import HoldfastCommandLine
import HoldfastUtilities
import HoldfastWire
package import Logging

/// The effective settings of an agent, with the source of each value. These include `log-level` and `plugins`, which
/// every agent has.
package struct LoadedSettings<Settings: AgentSettings>: Sendable {
    package private(set) var value: Settings
    package private(set) var logLevel: Logger.Level
    /// The undecoded settings of each plugin and instance, from the key `plugins`.
    private(set) var givenPlugins = JSONObject()
    /// The plugins whose settings have been decoded.
    var plugins: [LinkedPlugin] = []
    /// Their instances, by name.
    var instances: [String: PluginInstance] = [:]
    var byKey: [SettingKey: DecodedSetting]
    let sources: SettingsSources

    /// Reads and checks the settings file at `path`, if there is one, and the environment variables and systemd
    /// credentials for the agent with this name.
    package init(agent: String, path: String?, environment: [String: String] = initialEnvironment)
        throws(ConfigurationError)
    {
        do { try self.init(SettingsSources(agent: agent, path: path, environment: environment)) } catch {
            throw ConfigurationError(KnownSecrets.hide(in: "\(path ?? "the settings"): \(error.readableText)"))
        }
    }

    init(_ sources: SettingsSources, keeping kept: [SettingKey: DecodedSetting] = [:]) throws {
        var decoder = SettingsDecoder(sources)
        decoder.kept = kept
        self.sources = sources
        self.logLevel = try decoder.part("log-level", given: sources.file["log-level"], default: Logger.Level.info)
            .decode(Logger.Level.self)
        decoder.results.settings[[]]?.parts.insert("plugins")
        self.value = try decoder.decode(Settings.self)
        self.byKey = decoder.results.settings.merging(kept) { $1 }
        // Treat the key `plugins` as the settings of plugins, unless the agent's own settings type has a key with this
        // name.
        if self.byKey[["plugins"]] == nil {
            let given: JSONValue? = try decoder.part("plugins", given: sources.file["plugins"]).given
            guard let plugins = (given ?? [:]).object else {
                throw ConfigurationError("\"plugins\" must be an object that contains an object for each plugin")
            }
            self.givenPlugins = plugins
        }
        try self.checkListedKeys()
    }

    func checkListedKeys() throws {
        if let key = self.restartKeys.first(where: self.isInList) {
            throw ConfigurationError(
                "restartKeys cannot contain \"\(key.dotted)\", because elements can move: name the whole list"
            )
        }
        for key in self.restartKeys + self.liveKeys
        where self.byKey[key] == nil && self.byKey[Array(key.dropLast())]?.parts.isEmpty == false {
            throw ConfigurationError(
                "restartKeys or liveKeys contains the unknown key \"\(key.dotted)\": correct the program"
            )
        }
    }

    package var path: String? { self.sources.path }
    package var restartKeys: [SettingKey] { self.listedKeys { $0.restartKeys } }
    package var liveKeys: [SettingKey] { self.listedKeys { $0.liveKeys } + [["log-level"]] }

    private func listedKeys(_ list: (any AgentSettings.Type) -> [String]) -> [SettingKey] {
        self.byKey.flatMap { key, setting -> [SettingKey] in
            guard let section = setting.value as? any AgentSettings else { return [] }
            return list(type(of: section)).map { key + $0.split(separator: ".").map(String.init) }
        }
    }

    /// Returns the keys whose values differ from those in `old`. If only a member of a list, dictionary or section has
    /// changed, returns the key of that member. The container's own key is returned only if members were added or
    /// removed.
    package func keysChanged(since old: Self) -> [SettingKey] {
        self.byKey.filter { key, new in
            guard let old = old.byKey[key], new.parts.isEmpty || new.parts != old.parts else { return false }
            guard let value = new.value as? any Equatable, let previous = old.value else {
                return (new.value == nil) != (old.value == nil)
            }
            return !areEqual(value, previous)
        }.keys.sorted { $0.dotted < $1.dotted }
    }

    /// Returns the key without the positions in lists, the keys of dictionaries and the names of instances.
    func pattern(of key: SettingKey) -> SettingKey {
        var pattern: SettingKey = key.indices.map {
            self.byKey[Array(key.prefix($0))]?.value is any Collection ? "*" : key[$0]
        }
        if let instance = self.instance(with: key) { pattern[1] = instance.plugin.name }
        return pattern
    }

    private func isInList(_ key: SettingKey) -> Bool {
        key.indices.contains { self.byKey[Array(key.prefix($0))]?.value is [Any] }
    }

    /// Returns these settings with the old values of some keys. Throws if that combination is not valid.
    package func keeping(_ keys: [SettingKey], of old: Self) throws -> Self {
        guard !keys.isEmpty else { return self }
        let roots: Set<SettingKey> = Set(keys)
        let kept = old.byKey.filter { key, _ in (0...key.count).contains { roots.contains(Array(key.prefix($0))) } }
        var new = try Self(self.sources, keeping: kept)
        for plugin in self.plugins { try new.addPlugin(plugin, keeping: kept) }
        return new
    }

    /// The names of the environment variables through which a child process could find a secret.
    package var secretVariables: [String] {
        // The agent does not know which settings of a plugin are secret while it is rejected or off.
        self.sources.pluginVariables
            + self.byKey.filter { $1.value is Secret }.keys.flatMap { key in
                (1...key.count).flatMap { self.sources.variables(revealing: Array(key.prefix($0))) }
            }
    }

    /// A warning for each environment variable that begins with the agent's prefix but has no effect, and for each
    /// secret that is too short to hide.
    package var warnings: [String] {
        let used = Set(self.byKey.keys.map(\.variableName) + ["PLUGINS"])
        let off: [String] = self.instances.values.filter { !$0.isOn }.map { ["plugins", $0.name].variableName + "_" }
        let names: [String] = self.sources.variables.keys.filter {
            !used.contains($0) && !off.contains(where: $0.hasPrefix)
        }
        let unused: [String] = names.sorted().map {
            "the variable \(self.sources.prefix)\($0) matches no setting: 'check --show' lists the settings"
        }
        let short: [String] = self.byKey.compactMap { key, setting in
            guard let text = (setting.value as? Secret)?.value, !text.isEmpty, !KnownSecrets.canHide(text) else {
                return nil
            }
            return
                "\"\(key.dotted)\" is too short to be hidden in the log: use at least \(KnownSecrets.shortest) characters"
        }
        return unused + short.sorted()
    }

    /// Each key with its value and its source. Secrets and the values of credentials are hidden.
    package var table: [(key: String, value: String, source: String)] {
        self.byKey.filter { $1.parts.isEmpty }.map { key, setting in
            var text = setting.value.map(Self.describe) ?? "null"
            if case .credential = setting.source { text = KnownSecrets.placeholder }
            return (key: key.dotted, value: KnownSecrets.hide(in: text), source: "\(setting.source)")
        }.sorted { $0.key < $1.key }
    }

    private static func describe(_ value: Any) -> String {
        switch value {
        case let duration as Duration: DurationArgument(milliseconds: duration.wholeMilliseconds).text
        case let text as String: JSONValue.string(text).description
        case let choice as any RawRepresentable: "\(choice.rawValue)"
        default: "\(value)"
        }
    }
}
