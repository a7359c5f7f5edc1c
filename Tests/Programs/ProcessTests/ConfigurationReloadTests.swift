import DependencyEngine
import EngineAgent
import Foundation
import HoldfastTestSupport
import Logging
import Testing
import holdfastd

@testable import Harness

@Suite(.slow) struct ConfigurationReloadTests {
    private func load(_ members: String) throws -> LoadedSettings<ControllerConfiguration> {
        let path = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString).json"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try Data(#"{"data-directory": "d", "listen": "localhost:17070"\#(members)}"#.utf8).write(
            to: URL(filePath: path)
        )
        return try ControllerConfiguration.load(path: path)
    }

    @Test(
        "a reload applies the transport, the log level and the names, and keeps reporting the keys that need a restart"
    )
    func reload() async throws {
        let agent = try await ControllerAgent(
            settings: self.load(""),
            logger: Logger(label: "test", factory: SwiftLogNoOpLogHandler.init)
        )
        let file = try self.load(
            """
            , "lease-transport": "pubsub", "log-level": "debug", "tls-names": ["a"], "peer-listen": "h:1", "raft.heartbeat-ms": 60,
            "limits": {"account-pins": 1}
            """
        )
        let failures = [
            "these changes take effect only after a restart of the agent: limits.account-pins, peer-listen, raft.heartbeat-ms"
        ]
        let first = try await agent.reload(file)
        #expect(first.summary == "changed lease-transport, log-level, tls-names; restarted lease-transport-kind")
        #expect(first.failures == failures)
        #expect(try await agent.reload(file).failures == failures)
        #expect(try agent.settings.value == self.load(#", "lease-transport": "pubsub", "tls-names": ["a"]"#).value)
    }

    @Test("an unknown transport is rejected with a list of the valid ones")
    func unknown() throws {
        let error = #expect(throws: ConfigurationError.self) { try self.load(#", "lease-transport": "pigeon""#) }
        #expect(error?.description.hasSuffix("\"lease-transport\" must be one of api, pubsub") == true)
    }
}
