import DependencyEngine
import HoldfastUtilities
import HoldfastWire

/// A Swift plugin with one set of settings.
struct PluginInstance: Sendable {
    /// The key under `plugins`. It is `NAME/INSTANCE` for an instance in a scope, and otherwise the plugin's name.
    let name: String
    let plugin: LinkedPlugin
    let isOn: Bool
    /// Whether the operator has set this key.
    let isGiven: Bool

    var hasScope: Bool { self.name != self.plugin.name }
}

extension LoadedSettings {
    /// Decodes the settings of a plugin and its instances, which then follow the same rules as the agent's own.
    mutating func addPlugin(_ plugin: LinkedPlugin, keeping kept: [SettingKey: DecodedSetting] = [:])
        throws(ConfigurationError)
    {
        guard !self.plugins.contains(where: { $0.name == plugin.name }) else {
            throw ConfigurationError("two plugins are called \(plugin.name): remove one of them")
        }
        var (decoder, new): (SettingsDecoder, Self) = (SettingsDecoder(self.sources), self)
        decoder.kept = kept
        let scoped: [(String, JSONValue?)] = self.givenPlugins.filter { $0.key.hasPrefix("\(plugin.name)/") }
            .map { ($0.key, $0.value) }
        do {
            let section: SettingsDecoder = try decoder.part("plugins", given: [:])
            for (name, given) in [(plugin.name, self.givenPlugins[plugin.name])] + scoped {
                guard name == plugin.name || name.dropFirst(plugin.name.count).wholeMatch(of: /\/[^\/]+/) != nil else {
                    throw ConfigurationError("\"plugins.\(name)\" is not valid: write \"\(plugin.name)/INSTANCE\"")
                }
                let part: SettingsDecoder = try section.part(name, given: given)
                // A plugin with instances runs without a scope only if it also has a plain key.
                guard part.given != nil || scoped.isEmpty else { continue }
                let isOn: Bool = try part.decode(plugin: plugin.type, file: given?.object)
                new.instances[name] = PluginInstance(name: name, plugin: plugin, isOn: isOn, isGiven: part.given != nil)
            }
            let decoded: [SettingKey: DecodedSetting] = decoder.results.settings.filter {
                new.instance(with: $0.key) != nil
            }
            new.byKey.merge(decoded) { kept, _ in kept }
            try new.checkListedKeys()
        } catch {
            throw ConfigurationError(KnownSecrets.hide(in: "\(self.path ?? "the settings"): \(error.readableText)"))
        }
        new.plugins.append(plugin)
        self = new
    }

    /// The instance whose settings contain `key`. Nil for a key of the agent itself.
    func instance(with key: SettingKey) -> PluginInstance? {
        key.count > 1 && key[0] == "plugins" ? self.instances[key[1]] : nil
    }

    /// Returns the workers of all instances of a plugin. They later read their current settings from `latest`.
    func graph(of plugin: LinkedPlugin, latest: @escaping @Sendable () -> Self) throws -> Graph {
        let own: [PluginInstance] = self.instances.values.filter { $0.plugin.name == plugin.name }
        return Graph(joining: try own.sorted { $0.name < $1.name }.map { try self.graph(of: $0, latest: latest) })
    }

    func graph(of instance: PluginInstance, latest: @escaping @Sendable () -> Self) throws -> Graph {
        func declare<Plugin: EnginePlugin>(_: Plugin.Type) throws -> Graph {
            let read = { @Sendable (all: Self) in all.byKey[["plugins", instance.name]]?.value as? Plugin.Settings }
            return try Setting.declare(read(self) ?? .init(), latest: { read(latest()) }, graph: Plugin.graph)
        }
        guard instance.isOn else { return [] }
        let plugin: LinkedPlugin = instance.plugin
        let graph: Graph = try attributingCrashes(to: plugin.origin) { Result { try declare(plugin.type) } }.get()
        return (instance.hasScope ? graph.asInstance(named: instance.name) : graph).needing(edges: plugin.inputs)
            .ofPlugin(plugin.origin)
    }

    /// The names under `plugins` that belong to no plugin.
    var unknownPlugins: [String] { self.givenPlugins.map(\.key).filter { self.instances[$0] == nil }.sorted() }

    /// Lists the plugins, for a message about a wrong name.
    var listOfPlugins: String {
        let names: [String] = self.plugins.map(\.name).sorted()
        return names.isEmpty ? "there are no plugins in Swift" : "the plugins are \(names.abbreviated(to: 40))"
    }

    /// Throws if the removal of a plugin's last instance would start that plugin with its default settings.
    func checkRemovedInstances(since old: Self) throws(ConfigurationError) {
        let removed: [String] = old.instances.values.filter(\.hasScope).map(\.plugin.name)
        guard let name = removed.filter({ self.instances[$0]?.isGiven == false }).min() else { return }
        throw ConfigurationError(
            "without an instance, \(name) would run with its default settings: add \"\(name)\": false to \"plugins\", or \"\(name)\": {} if you want that"
        )
    }
}
