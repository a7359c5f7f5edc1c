import Foundation
import HoldfastController
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@testable import Harness

@Suite(.slow, .serialized) struct PluginTests {
    @Test("a plugin built from the template is loaded, and restarts after a failure")
    func template() async throws {
        let cluster = try TestCluster(size: 1, start: false)
        let plugins = try PluginWorkshop(cluster)
        try await plugins.makeSDK()
        try await plugins.buildTemplate()
        try cluster.start(1)
        try await cluster.leader()
        let client = try await cluster.connect(1)
        try await eventually("the worker of the plugin is ready") {
            try await Self.state("lease-count", client) == "ready"
        }
        let report = try await client.call(facade: "Engine", version: 1, method: "Report")
        let origins = (report["manifolds"]?.array ?? []).map {
            "\($0["name"]?.string ?? ""): \($0["origin"]?.string ?? "")"
        }
        #expect(origins.contains("lease-count: LeaseCount.so"))
        #expect(origins.contains("raft: built in"))

        _ = try await client.engine("Fail", "lease-count")
        try await eventually("the worker of the plugin has restarted") {
            try await client.startCount(of: "lease-count") > 1
        }
        try await eventually("the worker of the plugin is ready again") {
            try await Self.state("lease-count", client) == "ready"
        }
        // Restart the agent's worker `leader-flag`, and check that the plugin's worker restarts too. The plugin's
        // worker depends on `leader-flag`, because it runs only on the leader.
        let starts = try await client.startCount(of: "lease-count")
        _ = try await client.engine("Bounce", "leader-flag")
        try await eventually("the worker of the plugin has restarted with its input") {
            try await client.startCount(of: "lease-count") > starts
        }
        let why = try await client.engine("Why", "lease-count")
        #expect(why["text"]?.string?.contains("lease-count [LeaseCount.so]") == true)
        let graph = try await client.call(facade: "Engine", version: 1, method: "Graph", params: ["format": "dot"])
        #expect(graph["text"]?.string?.contains("LeaseCount.so") == true)
        await client.close()
        #expect(try await cluster.terminate(1) == 0)
    }

    @Test("the job of the template runs only on the leader, and uses changed settings")
    func leaderOnly() async throws {
        let cluster = try TestCluster(start: false)
        let plugins = try PluginWorkshop(cluster)
        try await plugins.makeSDK()
        try await plugins.buildTemplate()
        func configure(_ settings: [String: Any]) throws {
            for controller in cluster.controllers {
                try cluster.configure(controller.id, ["plugins": ["LeaseCount": settings]])
            }
        }
        func count(_ id: UInt64) async throws -> Double? {
            try await cluster.metrics(id).sum(of: "holdfast_lease_count")
        }

        // With an interval of an hour, the plugin counts the leases only once during this test, unless its worker
        // restarts.
        try configure(["prefix": "other-", "interval": 3_600])
        for controller in cluster.controllers { try cluster.start(controller.id) }
        let leader = try await cluster.leader()
        let client = try await cluster.connect(leader)
        _ = try await client.claim("job-1", holder: "a")
        try await eventually("the leader has counted") { try await count(leader) == 0 }
        let followers = cluster.controllers.map(\.id).filter { $0 != leader }
        for follower in followers { #expect(try await count(follower) == nil) }

        try configure(["prefix": "job-", "interval": 3_600])
        for controller in cluster.controllers { cluster.reload(controller.id) }
        try await eventually("the leader uses the new settings") { try await count(leader) == 1 }

        let starts = try await client.startCount(of: "lease-count")
        try configure(["prefix": "job-", "interval": 0])
        cluster.reload(leader)
        try await eventually("the invalid setting is reported") {
            cluster.log(leader).contains(#""plugins.LeaseCount" is not valid: interval"#)
        }
        #expect(try await client.startCount(of: "lease-count") == starts)
        await client.close()

        try await cluster.kill9(leader)
        try await eventually("the new leader counts") {
            for follower in followers where try await count(follower) == 1 { return true }
            return false
        }
    }

    @Test("invalid plugins are reported with a reason, and the agent runs with the others")
    func refused() async throws {
        let cluster = try TestCluster(size: 1, start: false)
        let plugins = try PluginWorkshop(cluster)
        try await plugins.makeSDK()
        try await plugins.buildTemplate()
        try await plugins.buildTemplate(named: "Again")
        try await plugins.buildWithOwnEngine(named: "Carrier")
        try await plugins.buildThrowing(named: "Thrower", "settings.json is missing")
        try plugins.replaceStamp(from: "build=", with: "build=00")
        try await plugins.buildTemplate(named: "Old")
        try cluster.configure(1, ["plugins": ["Misspelt": [:], "Again": [:]]])
        try cluster.start(1)
        try await cluster.leader()
        let listed = try await cluster.holdfast("engine", "plugins")
        #expect(listed.status == 0)
        let lines = listed.output.split(separator: "\n").map(String.init)
        func line(_ plugin: String) -> String { lines.first { $0.hasPrefix("\(plugin).so") } ?? "" }
        // Plugins are loaded in the order of their names. Again.so comes before LeaseCount.so, and both contain the
        // worker `lease-count`. So only Again.so is accepted.
        #expect(line("Again").contains("shared object") && line("Again").contains("lease-count"))
        #expect(line("Carrier").contains("contains its own copy of the engine"))
        #expect(line("LeaseCount").contains("is already installed from Again/Plugin.swift"))
        #expect(line("Old").contains("was built for build 00"))
        #expect(line("Thrower").contains("returned no manifolds: settings.json is missing"))
        #expect(cluster.log(1).contains("Carrier.so contains its own copy of the engine"))
        #expect(cluster.log(1).contains("a Swift plugin that does not exist: Misspelt; the plugins are Again"))
        #expect(!cluster.log(1).contains("does not exist: Again"))
        #expect(try await cluster.holdfast("engine", "report").output.contains("lease-count [Again.so]"))
        #expect(try await cluster.terminate(1) == 0)

        try cluster.configure(1, ["require-plugins": true])
        try cluster.start(1)
        #expect(try await cluster.waitForEnd(1) == 78)
    }

    @Test("the agent does not start if the plugin directory is missing or writable for other users")
    func directory() async throws {
        let cluster = try TestCluster(size: 1, start: false)
        let plugins = try PluginWorkshop(cluster)
        try FileManager.default.setAttributes([.posixPermissions: 0o777], ofItemAtPath: plugins.directory)
        try cluster.start(1)
        #expect(try await cluster.waitForEnd(1) == 78)
        #expect(cluster.log(1).contains("chmod go-w \(plugins.directory)"))
        try FileManager.default.removeItem(atPath: plugins.directory)
        try cluster.start(1)
        #expect(try await cluster.waitForEnd(1) == 78)
        #expect(cluster.log(1).contains("\(plugins.directory) does not exist"))
    }

    private static func state(_ worker: String, _ client: RPCClient) async throws -> String? {
        try await client.engine("Why", worker)["explanation"]?["state"]?.string
    }
}
