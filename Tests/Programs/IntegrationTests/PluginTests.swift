import Foundation
import HoldfastController
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@Suite(.serialized) struct PluginTests {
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
        #expect(line("Again").contains("loaded"))
        #expect(line("Carrier").contains("contains its own copy of the engine"))
        #expect(line("LeaseCount").contains("is already installed from Again/Plugin.swift"))
        #expect(line("Old").contains("was built for build 00"))
        #expect(line("Thrower").contains("returned no manifolds: settings.json is missing"))
        #expect(cluster.log(1).contains("Carrier.so contains its own copy of the engine"))
        #expect(cluster.log(1).contains("settings for a plugin that does not exist: Misspelt"))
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

/// Builds plugins for a test cluster, with the same scripts that authors of plugins use.
struct PluginWorkshop {
    let directory: String
    private let sdk: String
    private let root = Project.root.path

    init(_ cluster: TestCluster) throws {
        self.directory = "\(cluster.directory)/plugins"
        self.sdk = "\(cluster.directory)/sdk"
        try FileManager.default.createDirectory(
            atPath: self.directory,
            withIntermediateDirectories: false,
            attributes: [.posixPermissions: 0o755]
        )
        for controller in cluster.controllers {
            try cluster.configure(controller.id, ["plugin-directory": "../plugins"])
        }
    }

    func makeSDK() async throws {
        try await runSuccessfully(["\(self.root)/Scripts/plugin-sdk", "--build", Self.build, "--output", self.sdk])
    }

    func buildTemplate(named name: String = "LeaseCount", linking objects: [String] = []) async throws {
        try await runSuccessfully(
            [
                "\(self.root)/Examples/PluginTemplate/build", "--sdk", self.sdk, "--name", name,
                "--sources", "LeaseCount", "--output", self.directory, "--debug", "--",
            ] + objects
        )
    }

    /// Builds a plugin whose `graph` function throws an error with this text.
    func buildThrowing(named name: String, _ text: String) async throws {
        let template = URL(fileURLWithPath: self.sdk).deletingLastPathComponent().appendingPathComponent("thrower").path
        try FileManager.default.copyItem(atPath: "\(self.root)/Examples/PluginTemplate", toPath: template)
        let source = """
            import DependencyEngine

            struct Problem: Error, CustomStringConvertible { var description: String { "\(text)" } }

            enum Plugin: EnginePlugin {
                static func graph(_ settings: Setting<NoSettings>) throws -> Graph { throw Problem() }
            }
            """
        try source.write(toFile: "\(template)/Sources/Plugin.swift", atomically: true, encoding: .utf8)
        try await runSuccessfully([
            "\(template)/build", "--sdk", self.sdk, "--name", name, "--output", self.directory, "--debug",
        ])
    }

    func replaceStamp(from mark: String, with text: String) throws {
        let file = "\(self.sdk)/stamp.c"
        let old = try String(contentsOfFile: file, encoding: .utf8)
        let start = try #require(old.range(of: mark)).lowerBound
        try "\(old[..<start])\(text)\";\n".write(toFile: file, atomically: true, encoding: .utf8)
    }

    /// Builds a plugin that contains its own copy of the engine. The agent must reject such a plugin.
    func buildWithOwnEngine(named name: String) async throws {
        // Find the engine's object files in the list of files that were linked into `holdfastd`. Do not search the
        // build folder, because it can still contain object files of deleted source files.
        let list = try String(contentsOfFile: "\(Self.build)/holdfastd.product/Objects.LinkFileList", encoding: .utf8)
        let objects = list.split(separator: "\n").filter { $0.contains("/DependencyEngine.build/") }
        try #require(!objects.isEmpty)
        try await self.buildTemplate(named: name, linking: objects.map { $0.replacing("'", with: "").description })
    }

    private static var build: String { program("holdfastd").deletingLastPathComponent().path }
}
