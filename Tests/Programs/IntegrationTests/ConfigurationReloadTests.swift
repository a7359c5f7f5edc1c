import APIServerManifold
import ClusterIdentity
import EngineAgent
import EnginePlugins
import Foundation
import HoldfastController
import HoldfastResources
import Logging
import Testing
import Utilities

@Suite struct ConfigurationReloadTests {
    private func running() throws -> ControllerConfiguration {
        ControllerConfiguration(dataDirectory: "/d", listen: try HostAndPort("localhost:17070"))
    }

    @Test("a reload applies the transport, the log level and the settings of plugins")
    func applied() throws {
        var file = try self.running()
        file.leaseTransport = .pubsub
        file.logLevel = .debug
        file.pluginSettings.plugins = ["Report": Array("{}".utf8)]
        let (configuration, needsRestart) = try self.running().reloaded(from: file)
        #expect(configuration == file && needsRestart.isEmpty)
    }

    @Test("a reload reports all other changed settings and does not apply them")
    func notApplied() throws {
        var file = try self.running()
        file.leaseTransport = .pubsub
        file.listen = try HostAndPort("localhost:17071")
        file.heartbeatMilliseconds = 60
        let (configuration, needsRestart) = try self.running().reloaded(from: file)
        #expect(needsRestart == ["listen", "raft.heartbeat-ms"])
        var expected = try self.running()
        expected.leaseTransport = .pubsub
        #expect(configuration == expected)
    }

    @Test("a reload reports every changed setting by its name in the file")
    func names() throws {
        var file = ControllerConfiguration(dataDirectory: "/e", listen: try HostAndPort("localhost:17071"))
        file.logLevel = .debug
        file.leaseTransport = .pubsub
        file.faultInjection = true
        file.faultInjectionAppendMilliseconds = 1
        file.batchOperations = 1
        file.batchBytes = 1
        file.electionTimeoutMilliseconds = 1
        file.heartbeatMilliseconds = 1
        file.snapshotThreshold = 1
        file.trailingEntries = 1
        file.pluginDirectory = "/p"
        file.requiresPlugins = true
        (file.peerListen, file.metricsListen, file.hasPublicMetrics) = (file.listen, file.listen, true)
        file.limits.accountPins = 1
        file.pluginSettings.plugins = ["Report": Array("{}".utf8)]
        let settings = Mirror(reflecting: file).children.count
        let named = try self.running().reloaded(from: file).needsRestart
        #expect(named.count == settings - 4 && Set(named).count == named.count)
    }

    @Test("an unknown transport is rejected with a list of the valid ones")
    func unknown() throws {
        let path = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString).json"
        defer { try? FileManager.default.removeItem(atPath: path) }
        let text = #"{"data-directory": "d", "listen": "localhost:17070", "lease-transport": "pigeon"}"#
        try Data(text.utf8).write(to: URL(fileURLWithPath: path))
        let error = #expect(throws: ConfigurationError.self) { try ControllerConfiguration.load(path: path) }
        #expect(error?.description.hasSuffix("\"lease-transport\" must be one of api, pubsub") == true)
    }
}
