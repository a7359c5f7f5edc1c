import DependencyEngine
import DependencyEngineTesting
import Foundation
import HoldfastWire
import Logging
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(5))) final class PluginInstanceTests {
    /// Has a private worker `client`, and offers its broker to the outputs.
    enum Kafka: EnginePlugin {
        struct Settings: AgentSettings { var broker = "localhost" }

        static func graph(_ settings: Setting<Settings>) -> Graph {
            Manifold.computed(Resource<String>("client"), needs: settings.broker) { $0 }.joining(
                ResourceGroup<String>("inputs")
            )
        }
    }

    enum Mail: EnginePlugin {
        struct Settings: AgentSettings { var password = Secret.required }

        static func graph(_ settings: Setting<Settings>) -> Graph {
            Manifold.computed(Resource<String>("client"), needs: settings.password) { $0.value }
        }
    }

    /// Needs the agent's group `inputs`, and a group `parts` of its own.
    enum Output: EnginePlugin {
        static func graph(_ settings: Setting<NoSettings>) -> Graph {
            let parts = ResourceGroup<String>("parts")
            Manifold.constant(Resource<String>("part"), "own").joining(parts)
            Manifold.computed(
                Resource<[String]>("all"),
                needs: .all(of: ResourceGroup<String>("inputs")),
                .all(of: parts)
            ) { $0 + $1 }
        }
    }

    private let directory = URL.temporaryDirectory.appending(path: "holdfast-\(UUID())")

    init() throws { try FileManager.default.createDirectory(at: self.directory, withIntermediateDirectories: false) }

    deinit { try? FileManager.default.removeItem(at: self.directory) }

    private func load(_ plugins: String, _ environment: [String: String] = [:]) throws -> LoadedSettings<NoSettings> {
        let file = self.directory.appending(path: "settings.json")
        try Data(#"{"plugins": {\#(plugins)}}"#.utf8).write(to: file)
        return try LoadedSettings(agent: "shop", path: file.path, environment: environment)
    }

    private func agent(_ settings: LoadedSettings<NoSettings>, in engine: Engine = Engine(), hasDirectory: Bool = false)
        async throws -> ConfiguredEngine<NoSettings>
    {
        let migration = Resource<Void>("migration")
        return try await ConfiguredEngine(
            engine,
            settings: settings,
            stateDirectory: nil,
            linkedPlugins: [
                LinkedPlugin("Kafka", Kafka.self), LinkedPlugin("Mail", Mail.self),
                LinkedPlugin("Output", Output.self, needs: migration),
            ],
            plugins: hasDirectory ? PluginSource(directory: self.directory.path) : nil,
            logger: Logger(label: "test", factory: SwiftLogNoOpLogHandler.init)
        ) { _ in [.job(migration) {}] }
    }

    private func states(of agent: ConfiguredEngine<NoSettings>) async -> [String: String?] {
        Dictionary(uniqueKeysWithValues: await agent.control.pluginReport().loaded.map { ($0.name, $0.state) })
    }

    @Test("instances have their own settings and groups, meet in the agent's groups, and follow reloads")
    func instances() async throws {
        let others = #""Mail": false, "Output/a": {}, "Output/b": true"#
        try await withEngine { engine in
            let first = try self.load(#""Kafka/eu": {"broker": "eu"}, "Kafka/us": {"broker": "us"}, \#(others)"#)
            let agent = try await self.agent(first, in: engine)
            func expect(_ values: [String]) async throws {
                for name in ["Output/a/all", "Output/b/all"] {
                    while try await engine.value(of: Resource<[String]>(name)) != values { await Task.yield() }
                }
            }
            try await expect(["eu", "us", "own"])
            #expect(await engine.report()["Output/a/part"]?.inputs.map(\.name) == ["migration"])
            let result = try await agent.reload(self.load(#""Kafka/eu": {"broker": "eu"}, "Kafka/za": {}, \#(others)"#))
            #expect(
                result.summary.hasPrefix("added Kafka/za/client; removed Kafka/us/client") && result.warnings.isEmpty
            )
            try await expect(["eu", "localhost", "own"])
            #expect(await engine.report()["Kafka/eu/client"]?.generation == 1)
            #expect(
                await self.states(of: agent) == [
                    "Kafka/eu": "ready", "Kafka/za": "ready", "Mail": "off", "Output/a": "ready", "Output/b": "ready",
                ]
            )
        }
    }

    @Test("an agent or a plugin without settings rejects unknown keys")
    func noSettings() async throws {
        let ofAgent = #expect(throws: ConfigurationError.self) { try self.load(#"}, "plugin": {"#) }
        #expect(ofAgent?.description.hasSuffix(#""plugin": remove it, or use a name such as plugins"#) == true)
        let ofPlugin = await #expect(throws: ConfigurationError.self) {
            try await self.agent(self.load(#""Mail": false, "Output": {"enabled": false}"#))
        }
        #expect(ofPlugin?.description.hasSuffix(#"unknown setting "plugins.Output.enabled": remove it"#) == true)
    }

    @Test("a reload removes the last instance only beside a plain key, and turns a plugin on without a warning")
    func lastInstance() async throws {
        let agent = try await self.agent(self.load(#""Kafka/eu": {}, "Mail": false"#))
        let error = await #expect(throws: ConfigurationError.self) {
            try await agent.reload(self.load(#""Mail": false"#))
        }
        #expect(error?.description.contains(#"add "Kafka": false"#) == true)
        #expect(
            try await agent.reload(self.load(#""Kafka": false, "Mail": false"#)).summary == "removed Kafka/eu/client"
        )
        let result = try await agent.reload(self.load(#""Kafka": {}, "Mail": false"#))
        #expect(result.summary == "changed plugins.Kafka; added client" && result.warnings.isEmpty)
    }

    @Test("variables and credentials choose plugins, and set the keys of instances")
    func variables() async throws {
        try Data("a-long-password\n".utf8).write(to: self.directory.appending(path: "plugins.Mail-eu.password"))
        let environment = [
            "SHOP_PLUGINS": #"{"Mail/eu": {}, "Kafka": {"broker": "file"}, "Kafka/us": {}}"#,
            "SHOP_PLUGINS_OUTPUT": "false",
            "SHOP_PLUGINS_KAFKA": "true", "SHOP_PLUGINS_KAFKA_US_BROKER": "us",
            "CREDENTIALS_DIRECTORY": self.directory.path,
        ]
        try await withEngine { engine in
            let agent = try await self.agent(self.load("", environment), in: engine)
            for (name, value) in ["client": "file", "Kafka/us/client": "us", "Mail/eu/client": "a-long-password"] {
                #expect(try await engine.value(of: Resource<String>(name)) == value)
            }
            #expect(await self.states(of: agent)["Output"] == "off")
            #expect(agent.settings.warnings.isEmpty && agent.settings.secretVariables.contains("SHOP_PLUGINS"))
        }
    }

    @Test("the variables and credentials of a plugin that is off stay secret, and cause no warning")
    func secretsWhileOff() async throws {
        try Data("a-long-password\n".utf8).write(to: self.directory.appending(path: "plugins.Mail.password"))
        let environment = ["SHOP_PLUGINS_KAFKA_BROKER": "eu", "CREDENTIALS_DIRECTORY": self.directory.path]
        let settings = try await self.agent(self.load(#""Mail": false, "Kafka": false"#, environment)).settings
        #expect(settings.secretVariables.sorted() == environment.keys.sorted() && settings.warnings.isEmpty)
    }

    @Test(
        "each mistake gets its remedy",
        arguments: [
            (#""Mail": false, "Kafak/eu": {}"#, "the plugins are Kafka, Mail, Output"),
            (#""Mail": {"password": "a-long-password"}"#, "run a plugin as an instance"),
            (#""Mail": "off""#, "must be an object with the plugin's settings, or false"),
            (#""Mail/": {}"#, #"write "Mail/INSTANCE""#), (#""Mail/eu/1": {}"#, #"write "Mail/INSTANCE""#),
            (#""Mail/eu": {}"#, "SHOP_PLUGINS_MAIL_EU_PASSWORD"),
        ]
    )
    func mistakes(plugins: String, remedy: String) async throws {
        let error = await #expect(throws: ConfigurationError.self) { try await self.agent(self.load(plugins)) }
        #expect(error?.description.contains(remedy) == true)
    }

    @Test("with a directory, a wrong name and a shared object only cause warnings, and programs are listed too")
    func pluginDirectory() async throws {
        try Data().write(to: self.directory.appending(path: "Audit.so"))
        try Data("nap: sleep 999".utf8).write(to: self.directory.appending(path: "nap.holdfast.yaml"))
        let agent = try await self.agent(self.load(#""Mail": false, "Kafak": {}"#), hasDirectory: true)
        let (warnings, report) = (try #require(agent.control.plugins?.warnings), await agent.control.pluginReport())
        #expect(warnings.count == 2 && warnings[0].hasPrefix("ignoring Audit.so") && warnings[1].contains("Kafak"))
        #expect(agent.control.plugins?.rejections == [] && report.refused.map(\.name) == ["Audit.so"])
        #expect(report.loaded.map(\.kind) == ["linked", "linked", "linked", "programs"])
    }
}
