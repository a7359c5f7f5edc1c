import DependencyEngine
import DependencyEngineTesting
import FoundationEssentials
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(5))) struct SettingsTests {
    struct Settings: AgentSettings {
        struct HTTP: Codable, Equatable {
            var host = "localhost"
            var port: UInt16 = 80
        }

        var http = HTTP()
        var mirrors: [HTTP] = []
        var limits = ["demo": 1]
        var workers = 1

        func validate() throws { if self.workers < 1 { throw ConfigurationError("\"workers\" must be at least 1") } }
    }

    private func load(_ text: String) throws -> Settings {
        let file = FileManager.default.temporaryDirectory.appending(path: "\(UUID()).json")
        defer { try? FileManager.default.removeItem(at: file) }
        try Data(text.utf8).write(to: file)
        return try SettingsFile<Settings>(path: file.path).settings
    }

    @Test("keys that the file leaves out keep their defaults")
    func defaults() throws {
        #expect(try self.load(#"{"http": {"port": 8}, "log-level": "debug"}"#) == Settings(http: .init(port: 8)))
        #expect(try self.load(#"{"limits": {"shop": 2}}"#).limits == ["shop": 2])
    }

    @Test(
        "an error names the file, the key and the remedy",
        arguments: [
            (
                #"{"http": {"prot": 8}}"#,
                #"unknown setting "http.prot": remove it, or use a name such as http.host, http.port"#
            ),
            (#"{"http": {"port": "8"}}"#, #""http.port" must be a whole number"#),
            (#"{"http": {"port": 70000}}"#, #""http.port" is "#),
            (#"{"mirrors": [{"port": 8}]}"#, #""mirrors.0.host" is missing"#),
            (#"{"mirrors": 1}"#, #""mirrors" must be a list"#),
            (#"{"workers": 0}"#, #""workers" must be at least 1"#),
            (#"{"log-level": "loud"}"#, #""log-level" must be one of"#),
        ]
    )
    func invalid(text: String, message: String) throws {
        let error = try #require(throws: ConfigurationError.self) { try self.load(text) }
        #expect(error.description.contains(".json: \(message)"))
    }

    @Test("a file may have 1 MiB")
    func size() throws {
        let largest = "{}" + String(repeating: " ", count: 1 << 20 - 2)
        #expect(try self.load(largest) == Settings())
        #expect(throws: ConfigurationError.self) { try self.load(largest + " ") }
    }

    @Test(
        "a change restarts only the workers that use the value, including failed ones, but none that an operator has parked"
    )
    func restarts() async throws {
        let (settings, update) = Setting.make(Settings())
        let idle = ClosureWorker { await $0.stop.wait() }
        let graph = Graph {
            for name in ["web", "parked"] { Manifold(name, needs: settings.http.port) { _ in idle } }
            Manifold("other", needs: settings.http.host) { _ in idle }
            Manifold("failed", needs: settings.http) { http in
                guard http.port != 80 else { throw ConfigurationError("in use") }
                return idle
            }.restart(.never)
        }
        try await withEngine(graph.manifolds) { engine, _ in
            try await engine.settled()
            try await engine.park("parked")
            _ = await update(Settings(http: .init(port: 8)))
            try await engine.settled()
            #expect(
                await engine.report().manifolds.map { "\($0.name) \($0.generation)" } == [
                    "failed 2", "other 1", "parked 1", "web 2",
                ]
            )
        }
    }
}
