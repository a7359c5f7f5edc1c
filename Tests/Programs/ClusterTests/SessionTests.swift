import HoldfastClient
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOCore
import Testing

@testable import Harness

/// Tests sessions and candidates with a real cluster and the client library.
@Suite(.serialized, .timeLimit(.minutes(5))) struct SessionTests {
    @Test("all leases of a session are free when it ends, and lost leases are noticed while it runs")
    func session() async throws {
        try await TestCluster.withClient { client, _ in
            let leases = (0..<1_200).map { Lease("partition-\($0)") }
            try await client.withSession(holder: "worker", for: .seconds(3_600)) { session in
                let held = try await session.claim(leases, timeout: .seconds(60))
                try #require(held.count == leases.count)
                #expect(Set(held.map(\.token)).count == leases.count)
                let (lost, kept) = (held[7], held[8])
                _ = try await client.revoke(lost.lease, force: true)
                try await lost.untilLost()
                try await eventually("the other leases are extended") { kept.safeUntil > lost.safeUntil }
                #expect(held.filter(\.isSafe).count == leases.count - 1)
            }
            #expect(try await client.list().leases.isEmpty)
        }
    }

    @Test("guarantee 2: what others can read of a holder frees its lease at once only with force")
    func shownInstance() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let held = try await client.hold("db", as: Contender(for: .seconds(3_600)))
            let shown = try await [
                client.check("db").instance, client.list().leases.first?.instance, client.history("db").last?.instance,
                client.claim("db", holder: "other", for: .seconds(30)).instance,
            ]
            for instance in shown {
                let result = try await client.revoke("db", holder: held.holder, instance: instance)
                #expect(result.outcome == .applied)
                #expect(try await client.check("db", instance: held.instance, token: held.token).matches)
            }
            try await held.untilRequested()
            _ = try await client.revoke("db", holder: held.holder, instance: held.instance)
            #expect(try await client.check("db").holder == nil)
        }
    }

    @Test("a session notices each revoke that names it, and only its own releases count as such")
    func revokesWithInstance() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            try await client.withSession(for: .seconds(3_600)) { session in
                let (asked, forced, released) = try await (session.hold("a"), session.hold("b"), session.hold("c"))
                _ = try await client.revoke("a", holder: asked.holder, instance: asked.instance)
                try #require(await client.check("a").token == asked.token)
                try await asked.untilRequested()
                _ = try await client.revoke("b", holder: session.holder, instance: session.instance, force: true)
                try await forced.untilLost()
                await released.release()
                try await eventually { try await client.history("c").last?.isReleased == true }

                let own = try #require(await client.list(ListQuery(namespace: "session")).leases.first).lease
                _ = try await client.revoke(own, holder: session.holder, instance: own.name)
                #expect(try await client.check(own).holder == session.holder)
            }
        }
    }

    @Test("a session knows a lease under each name of its model, and refuses another model")
    func models() async throws {
        try await TestCluster.withClient(size: 1) { client, cluster in
            try await cluster.succeed("model", "add", "other")
            try await client.withSession(for: .seconds(3_600)) { session in
                let held = try await session.hold("db")
                let listed = try #require(await client.list(ListQuery(namespace: "lease")).leases.first).lease
                let named = Lease("db", model: "controller")
                for lease in [listed, named, Lease("db", model: "other"), Lease("db", model: "missing")] {
                    let error = await #expect(throws: LeaseClientError.self) { try await session.hold(lease) }
                    #expect(error?.code == .notValid, "\(lease.model ?? "")")
                }
                #expect(try await session.claim([listed], timeout: .seconds(60)).first === held)
                await held.release()

                let again = try await session.hold(named)
                #expect(again.lease == named && again.token > held.token)
                await #expect(throws: LeaseClientError.self) { try await session.hold("db") }
                await again.release()
                try await eventually { try await client.check("db").holder == nil }
            }
        }
    }

    @Test("two Unicode forms of a name are two leases in a session, as they are in the cluster")
    func unicodeForms() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            try await client.withSession(for: .seconds(3_600)) { session in
                let leases: [Lease] = [
                    "\u{E9}", "e\u{301}", Lease("a", namespace: "\u{E9}"), Lease("a", namespace: "e\u{301}"),
                ]
                for lease in leases {
                    let held = try await session.claim([lease], timeout: .seconds(60))
                    #expect(try await client.check(lease).token == held.first?.token)
                }
                #expect(session.held.count == 4)
            }
        }
    }

    @Test("a lease in a session names the failed log-in if it is lost because the account token has ended")
    func lossAfterRotation() async throws {
        try await Shell.with { shell in
            try await shell.expect("holdfast account add app --role user --save app.json")
            let client = try LeaseClient(.load(path: shell.path("app.json")))
            let granted = Locked<HeldLease?>(nil)
            let session = Task {
                try await client.withSession(for: .seconds(10)) { session in
                    let held = try await session.hold("db")
                    granted.withLock { $0 = held }
                    try await held.untilLost()
                }
            }
            let held = try await eventually { granted.withLock { $0 } }
            try await shell.expect("holdfast account rotate app --save new.json")
            let expected = "could not be extended in time, because the login as user-app failed"
            #expect(try await held.untilLost().contains(expected))
            // `untilLost` has returned either the session's reason or the lease's own. Check the lease's own too.
            #expect(held.expiryReason.contains(expected))
            await client.close()
            _ = await session.result
        }
    }

    @Test("a lease in a session forgets a failed log-in when the client has received its new account token")
    func recoveryAfterRotation() async throws {
        try await Shell.with { shell in
            try await shell.expect("holdfast account add app --role user --save app.json")
            let client = try LeaseClient(.load(path: shell.path("app.json")))
            let granted = Locked<HeldLease?>(nil)
            let session = Task {
                try await client.withSession { session in
                    let held = try await session.hold("db")
                    granted.withLock { $0 = held }
                    try await held.untilLost()
                }
            }
            let held = try await eventually { granted.withLock { $0 } }
            try await shell.expect("holdfast account rotate app --save new.json")
            try await eventually("a log-in fails") { held.expiryReason.contains("login") }
            try await client.update(.load(path: shell.path("new.json")))
            try await eventually("the lease is extended") { !held.expiryReason.contains("login") }
            #expect(held.isSafe)
            session.cancel()
            _ = await session.result
            await client.close()
        }
    }

    @Test("simultaneous releases in a session send about one revoke each")
    func simultaneousReleases() async throws {
        try await TestCluster.withClient(size: 1) { client, cluster in
            try await client.withSession(for: .seconds(3_600)) { session in
                let held = try await session.claim((0..<300).map { Lease("partition-\($0)") }, timeout: .seconds(60))
                await withDiscardingTaskGroup { group in for lease in held { group.addTask { await lease.release() } } }
                try await eventually { try await client.list(ListQuery(prefix: "partition-")).leases.isEmpty }
            }
            let metrics = try ScrapedMetrics(String(buffer: await cluster.get("/metrics", of: 1).body))
            #expect(metrics.sum(of: "holdfast_operations_total", ["operation": "revoke"]) ?? .infinity < 1_500)
        }
    }

    @Test("a holder notices a forced revoke before its next extension, also if a candidate gets the lease")
    func forcedRevoke() async throws {
        try await TestCluster.withClient { client, _ in
            let contender = Contender(for: .seconds(3_600))
            let first = try await client.hold("db", as: contender)
            async let candidate = client.hold("db", as: contender)
            try await eventually { try await client.check("db", timeout: .seconds(60)).candidates == 1 }
            _ = try await client.revoke("db", force: true)
            #expect(try await first.untilLost() == "it was revoked")
            let second = try await candidate
            _ = try await client.revoke("db", force: true)
            #expect(try await second.untilLost() == "it was revoked")
        }
    }

    @Test("a cancelled candidate in a session withdraws, and the session can claim the lease again")
    func cancelledInSession() async throws {
        try await TestCluster.withClient { client, _ in
            let first = try await client.hold("db")
            try await client.withSession { session in
                let waiting = Task { try await session.hold("db") }
                try await eventually { try await client.check("db", timeout: .seconds(60)).candidates == 1 }
                waiting.cancel()
                await #expect(throws: CancellationError.self) { try await waiting.value }
                try await eventually { try await client.check("db", timeout: .seconds(60)).candidates == 0 }
                await first.release()
                let value = try await session.withLease("db", value: "host:1") { _ in
                    try await client.check("db", timeout: .seconds(60)).value
                }
                #expect(value == "host:1")
            }
        }
    }

    @Test("1,100 waits on one connection do not delay a claim")
    func manyWaits() async throws {
        try await TestCluster.withClient { client, cluster in
            _ = try await client.claim("busy", holder: "a", for: .seconds(3_600))
            let connection = try await cluster.connect(1)
            let wait: JSONValue = ["leases": [["lease": "busy"]], "timeout-ms": 3_600_000]
            for _ in 0..<1_100 { connection.begin(facade: "Lease", version: 1, method: "Wait", params: wait) { _ in } }
            let claim: JSONValue = ["leases": [["lease": "db", "holder": "a", "duration-ms": 5_000]]]
            _ = try await connection.call(facade: "Lease", version: 1, method: "Claim", params: claim)
        }
    }

    @Test("candidates get a lease in the order of their priority, without claiming it again")
    func candidates() async throws {
        try await TestCluster.withClient { client, _ in
            let order = Locked<[Int]>([])
            let first = try await client.hold("db", as: Contender(holder: "same-name", for: .seconds(3_600)))
            try await withThrowingTaskGroup(of: Void.self) { group in
                for priority in [1, 3, 0, 2] {
                    group.addTask {
                        // Use a session of an hour. With a short one, a client would lose its place in the queue for
                        // the lease if the machine paused for a few seconds.
                        try await client.withSession(holder: "same-name", for: .seconds(3_600)) { session in
                            try await session.withLease("db", priority: priority) { held in
                                #expect(held.token > first.token)
                                order.withLock { $0.append(priority) }
                            }
                        }
                    }
                }
                try await eventually("four clients wait") {
                    try await client.check("db", timeout: .seconds(60)).candidates == 4
                }
                await first.release()
                try await group.waitForAll()
            }
            #expect(order.withLock { $0 } == [3, 2, 1, 0])
        }
    }
}
