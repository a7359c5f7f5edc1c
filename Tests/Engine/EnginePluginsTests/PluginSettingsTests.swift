import DependencyEngine
import Logging
import Testing

@testable import EnginePlugins

private struct GateSettings: Decodable, Equatable {
    struct Server: Decodable, Equatable {
        var name: String
    }

    var port: Int
    var server: Server?
}

extension Input where Self == Resource<GateSettings> {
    fileprivate static var gateSettings: Self { .init("gate-settings") }
}

@Suite(.timeLimit(.minutes(5))) struct PluginSettingsTests {
    private static let silent = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private static func settings(_ json: String) -> PluginSettings {
        PluginSettings(file: "/etc/agent.json", plugins: ["Gate": Array(json.utf8), "Other": Array("{}".utf8)])
    }

    private static func context(_ settings: Watched<PluginSettings>) -> PluginContext {
        PluginContext(name: "Gate.so", path: "/plugins/Gate.so", logger: Self.silent, settings: settings)
    }

    @Test("changed settings restart the manifolds that need them, and invalid settings have no effect")
    func changes() async throws {
        let (settings, setter) = Watched.make(Self.settings(#"{"port": 1}"#))
        let context = Self.context(settings)
        let (ports, continuation) = AsyncStream.makeStream(of: Int.self)
        let engine = Engine(logger: Self.silent)
        try await engine.install {
            try context.settings(.gateSettings)
            Manifold("gate", needs: .gateSettings) { settings in
                continuation.yield(settings.port)
                return ClosureWorker { await $0.stop.wait() }
            }
        }
        let running = Task { try await engine.run() }
        var started = ports.makeAsyncIterator()
        #expect(await started.next() == 1)
        // After this restart, the settings in the file are still invalid, so the manifold must provide the old ones.
        setter.set(Self.settings(#"{"port": "two"}"#))
        try await engine.bounce("gate-settings")
        #expect(await started.next() == 1)
        setter.set(Self.settings(#"{"port": 3}"#))
        #expect(await started.next() == 3)
        engine.shutdown()
        try await running.value
    }

    @Test(
        "an error for invalid settings names the file, the plugin and the setting",
        arguments: [
            (#"{}"#, "port"), (#"{"port": "x"}"#, "port"), (#"{"port": 1, "server": {"name": 2}}"#, "server.name"),
            (#"[]"#, ""),
        ]
    )
    func errors(json: String, key: String) throws {
        let context = Self.context(Watched.make(Self.settings(json)).watched)
        let error = #expect(throws: PluginSettingsError.self) { try context.settings(.gateSettings) }
        #expect(error?.file == "/etc/agent.json" && error?.plugin == "Gate" && error?.key == key)
        let setting = key.isEmpty ? "plugins.Gate" : "plugins.Gate.\(key)"
        #expect(error?.description.hasPrefix("/etc/agent.json: \"\(setting)\" is not valid: ") == true)
    }

    @Test("a plugin without settings in the file receives an empty object")
    func missing() throws {
        struct Nothing: Decodable, Equatable {}
        _ = try Self.context(Watched.make(PluginSettings()).watched).settings(Resource<Nothing>("nothing"))
    }
}
