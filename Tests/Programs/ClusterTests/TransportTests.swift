import Foundation
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@testable import Harness

@Suite(.serialized) struct TransportTests {
    @Test(
        "both transports forward claims to the leader, and to the next leader after a crash",
        arguments: ["api", "pubsub"]
    )
    func leaderKilled(_ transport: String) async throws {
        let cluster = try TestCluster(start: false)
        for controller in cluster.controllers {
            try cluster.configure(controller.id, ["lease-transport": transport])
            try cluster.start(controller.id)
        }
        let leader = try await cluster.leader()
        let follower = try await cluster.connectToAny(except: [leader])
        let first = try await follower.claim("db", holder: "a")
        #expect(first.outcome == "applied")
        try await cluster.kill9(leader)
        let next = try await eventually("the new leader grants a claim") {
            let reply = try await follower.claim("other", holder: "b")
            return reply.outcome == "applied" ? reply : nil
        }
        #expect((next.token ?? 0) > (first.token ?? .max))
        await follower.close()
    }

    @Test("each extension of a bulk call gets its own complete result, from the leader and from followers")
    func bulkExtensions() async throws {
        let cluster = try TestCluster()
        _ = try await cluster.leader()
        let items: [JSONValue] = (0..<40).map {
            ["lease": .string("lease-\($0)"), "holder": .string("holder-\($0)"), "duration-ms": 600_000]
        }
        for controller in cluster.controllers {
            let client = try await cluster.connect(controller.id)
            func call(_ method: String, _ items: [JSONValue]) async throws -> [JSONValue] {
                let params: JSONValue = ["leases": .array(items), "timeout-ms": 60_000]
                let response = try await client.call(facade: "Lease", version: 1, method: method, params: params)
                return try #require(response["results"]?.array)
            }
            // Claim all leases except the first, so that extending the first one fails.
            let claimed = try await call("Claim", Array(items[1...]))
            let extended = try await call("Extend", items)
            #expect(extended.first?["reason"] == "not-held")
            #expect(extended.dropFirst().map { $0["holder"] } == items.dropFirst().map { $0["holder"] })
            #expect(extended.dropFirst().map { $0["token"] } == claimed.map { $0["token"] })
            await client.close()
        }
    }

    @Test("guarantee 3: changing the transport under load restarts only the transport, and loses no operation")
    func switching() async throws {
        let cluster = try TestCluster()
        let leader = try await cluster.leader()
        let follower = try #require(cluster.controllers.first { $0.id != leader }?.id)
        let client = try await cluster.connect(follower)
        let others = ["raft", "lease-manager", "apiserver", "peer-links", "operation-hub", "raft-forwarder"]
        var before: [String: Int64] = [:]
        for worker in others { before[worker] = try await client.startCount(of: worker) }
        var starts = try await client.startCount(of: "lease-transport")
        // Claim leases while the agent changes the transport.
        for transport in ["pubsub", "api", "pubsub"] {
            try cluster.configure(follower, ["lease-transport": transport])
            let name = "\(transport)-\(starts)"
            async let load: Void = Self.load(client, name)
            cluster.reload(follower)
            let expected = starts + 1
            try await eventually("the transport is \(transport)") {
                try await client.startCount(of: "lease-transport") == expected
            }
            try await load
            starts = expected
        }
        for worker in others { #expect(try await client.startCount(of: worker) == before[worker]) }
        // An invalid configuration file has no effect. If a changed setting needs a restart of the agent, the log
        // contains the name of the setting.
        try cluster.configure(follower, ["lease-transport": "pigeon"])
        cluster.reload(follower)
        try await eventually("the invalid file is reported") {
            cluster.log(follower).contains("keeping the current one")
        }
        try cluster.configure(follower, ["lease-transport": "pubsub", "raft": ["heartbeat-ms": 60]])
        cluster.reload(follower)
        try await eventually("the setting that needs a restart is reported") {
            cluster.log(follower).contains("raft.heartbeat-ms")
        }
        #expect(try await client.startCount(of: "lease-transport") == starts)
        await client.close()
    }

    private static func load(_ client: RPCClient, _ name: String) async throws {
        for round in 0..<40 {
            let reply = try await client.claim("\(name)-\(round)", holder: "a")
            #expect(reply.outcome == "applied", "\(name), round \(round): \(reply)")
        }
    }
}
