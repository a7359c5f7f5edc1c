import HoldfastClient
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@testable import Harness

@Suite(.serialized) struct FailoverTests {
    @Test("every controller grants a free lease, and names the holder of a lease that is held")
    func claim() async throws {
        let cluster = try TestCluster()
        try await cluster.leader()
        for controller in cluster.controllers {
            let client = try await cluster.connect(controller.id)
            let lease = "db-\(controller.id)"
            let granted = try await client.claim(lease, holder: "a")
            #expect(granted.outcome == "applied")
            #expect((granted.token ?? 0) > 0)
            let refused = try await client.claim(lease, holder: "b")
            #expect(refused.outcome == "held")
            #expect(refused.holder == "a")
            #expect(refused.token == granted.token)
            await client.close()
        }
    }

    @Test("the client library reports the holder of a grant, although the controller does not repeat it")
    func holderOfGrant() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let granted = try await client.claim("db", holder: "a", instance: "one", for: .seconds(600))
            let denied = try await client.claim("db", holder: "b", for: .seconds(600))
            #expect(granted.outcome == .applied && granted.holder == "a" && granted.instance == "one")
            #expect(denied.outcome == .held && denied.holder == "a" && denied.instance == "one")
        }
    }

    @Test("guarantees 1 and 2: a lease survives a crash of the leader, and the next grant has a larger token")
    func leaderKilled() async throws {
        let cluster = try TestCluster()
        let leader = try await cluster.leader()
        let before = try await cluster.connectToAny(except: [leader])
        let granted = try await before.claim("db", holder: "a")
        #expect(granted.outcome == "applied")
        try await cluster.kill9(leader)
        // The same connection still works, because its controller finds the new leader.
        let refused = try await eventually("the new leader answers a claim") {
            let reply = try await before.claim("db", holder: "b")
            return reply.outcome == "never" || reply.outcome == "unknown" ? nil : reply
        }
        #expect(refused.outcome == "held")
        #expect(refused.holder == "a")
        let next = try await before.claim("other", holder: "b")
        #expect(next.outcome == "applied")
        #expect((next.token ?? 0) > (granted.token ?? .max))
        await before.close()
    }

    @Test("guarantees 1 and 2: leases survive a crash of all controllers, and the next grant has a larger token")
    func allKilled() async throws {
        let cluster = try TestCluster()
        try await cluster.leader()
        let before = try await cluster.connectToAny()
        let granted = try await before.claim("db", holder: "a")
        #expect(granted.outcome == "applied")
        for controller in cluster.controllers { try await cluster.kill9(controller.id) }
        for controller in cluster.controllers { try cluster.start(controller.id) }
        try await cluster.leader()
        let after = try await cluster.connectToAny()
        let held = try await after.check("db")
        #expect(held.outcome == "held")
        #expect(held.holder == "a")
        #expect(held.token == granted.token)
        let next = try await after.claim("other", holder: "b")
        #expect((next.token ?? 0) > (granted.token ?? .max))
        await after.close()
    }

    @Test("a controller that is stopped exits with status 0, and the others keep serving")
    func plannedStop() async throws {
        let cluster = try TestCluster()
        let leader = try await cluster.leader()
        let client = try await cluster.connectToAny(except: [leader])
        #expect(try await cluster.terminate(leader) == 0)
        let granted = try await eventually("the new leader answers a claim") {
            let reply = try await client.claim("db", holder: "a")
            return reply.outcome == "applied" ? reply : nil
        }
        #expect(granted.outcome == "applied")
        await client.close()
    }

    @Test("guarantee 1: a controller with a damaged log does not start, and its earlier leases can be salvaged")
    func damagedLog() async throws {
        try await Shell.with { shell in
            let check = "holdfastd check --config 1/holdfastd.json"
            try await shell.expect(
                """
                for name in early-lease late-lease; do holdfast lease claim $name --holder a --for 1h; done
                \(check) --data 2>&1 | grep 'stop its controller'
                """
            )
            try await shell.cluster.kill9(1)
            try await shell.expect(
                """
                \(check) --data | grep 'leases: 2'
                echo '{' >1/data/accounts.json
                \(check) --data 2>&1 | grep 'accounts.json is damaged'
                rm 1/data/accounts.json
                offset=$(grep -abom 1 late-lease 1/data/raft.db-wal | sed 's/:.*//;q')
                printf X | dd of=1/data/raft.db-wal bs=1 seek=$offset conv=notrunc
                find 1/data -type f | xargs sha256sum >before
                \(check)
                \(check) --data 2>&1 | grep '1/data/raft.db-wal'
                holdfastd salvage backup --config 1/holdfastd.json | grep 'leases: 1'
                fails 1 holdfastd salvage backup --config 1/holdfastd.json
                find 1/data -type f | xargs sha256sum | cmp - before
                holdfastd restore backup --yes --directory new --controller 1=\(shell.cluster.controllers[0].address)
                holdfastd check --data --config new/1/holdfastd.json | grep 'leases: 1'
                """
            )
            try shell.cluster.start(1)
            #expect(try await shell.cluster.waitForEnd(1) == 78 && shell.cluster.log(1).contains("holdfastd salvage"))
        }
    }
}
