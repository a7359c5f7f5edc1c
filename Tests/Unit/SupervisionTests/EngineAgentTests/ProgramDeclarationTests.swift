import DependencyEngine
import DependencyEngineTesting
import FoundationEssentials
import Glibc
import Logging
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(5))) struct ProgramDeclarationTests {
    private static let valid = #"{"command": ["sleep", "999"], "needs": ["port"]}"#

    /// Runs the valid plugin `job`. Then replaces its declaration with `text`, or deletes its file if `text` is nil,
    /// and reloads. Returns how often `job` was started, and the reasons why plugins were rejected.
    private func reload(with text: String?) async throws -> (generation: Int?, rejections: [String]) {
        let directory = FileManager.default.temporaryDirectory.appending(path: "\(UUID())").path
        mkdir(directory, 0o700)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func write(_ text: String) throws {
            try "job: \(text)".write(toFile: "\(directory)/holdfast.yaml", atomically: false, encoding: .utf8)
            chmod("\(directory)/holdfast.yaml", 0o644)
        }
        try write(Self.valid)
        return try await withEngine { engine in
            let settings = try LoadedSettings<NoSettings>(agent: "test", path: nil)
            let logger = Logger(label: "test", factory: SwiftLogNoOpLogHandler.init)
            let agent = try await ConfiguredEngine(
                engine,
                settings: settings,
                stateDirectory: nil,
                plugins: PluginSource(directory: directory),
                logger: logger
            ) { _ in [.constant(Resource<Int>("port"), 1)] }
            try await engine.ready(["job"])
            if let text { try write(text) } else { unlink("\(directory)/holdfast.yaml") }
            _ = try await agent.reload(settings)
            try await engine.runner.settled()
            return (await engine.report()["job"]?.generation, agent.control.plugins?.rejections ?? [])
        }
    }

    @Test("a reload restarts a changed program, and removes one whose file is gone")
    func changes() async throws {
        #expect(try await self.reload(with: Self.valid).generation == 1)
        #expect(try await self.reload(with: Self.valid.replacing("999", with: "998")).generation == 2)
        let equivalent = #"{"needs":["port"], "command":["sleep","999"], "start-timeout":"30s", "essential":true}"#
        #expect(try await self.reload(with: equivalent).generation == 1)
        #expect(try await self.reload(with: nil).generation == nil)
    }

    @Test(
        "an invalid file is reported with its key, and the running worker stays",
        arguments: [
            (#"{"command": ["true"], "lease": "\#(String(repeating: "x", count: 513))"}"#, "1 to 512 bytes"),
            (#"{"command": ["true"], "lease": "db", "lease-duration": "1s"}"#, "from 2s to 24h"),
            (#"{"command": ["true"], "lease-duration": "5s"}"#, #"needs "lease""#),
            (#"{"command": ["true"], "stop-signal": "SIGNAL"}"#, "the name of a signal"),
            (#"{"command": ["true"], "log-lines-per-second": 10001}"#, "from 1 to 10000"),
            (#"{"command": ["true"], "job": true, "notify": true}"#, #""job" is ready when it has finished"#),
            (#"{"command": ["true"], "after": ["prot"]}"#, #""after" contains the unknown worker prot"#),
            (#"{"command": ["true"], "after": ["job"]}"#, "this cycle"),
            (#"{"command": ["true"], "start-timeout": "0s"}"#, "longer than 0s"),
            ("{}", #""command" must be a line"#),
            (#"{"command": ["true"], "need": []}"#, #"unknown setting "need""#),
            (#"{"command": ["true"], "needs": ["prot"]}"#, #""needs" contains the unknown worker prot"#),
            (#"{"command": ["true"], "needs": ["job"]}"#, "this cycle"),
            (#"{"command": ["true"], "stop-timeout": 10}"#, #""stop-timeout" must be a duration"#),
        ]
    )
    func invalid(text: String, message: String) async throws {
        let (generation, rejections) = try await self.reload(with: text)
        #expect(generation == 1 && rejections.first?.contains(message) == true, "\(rejections)")
    }

    @Test("a file may have 256 KiB", arguments: [0, 1])
    func size(excess: Int) async throws {
        let padding = String(repeating: " ", count: 256 << 10 - "job: ".count - Self.valid.count + excess)
        #expect(try await self.reload(with: Self.valid + padding).rejections.count == excess)
    }
}
