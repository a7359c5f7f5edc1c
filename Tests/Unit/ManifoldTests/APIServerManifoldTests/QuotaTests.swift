import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Logging
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(5))) struct QuotaTests {
    private func services(_ leases: FakeLeases = FakeLeases(), _ configure: (inout APILimits) -> Void) throws
        -> TestServices
    {
        var limits = APILimits()
        limits.loginIntervalMilliseconds = 3_600_000
        configure(&limits)
        return try TestServices(leases: leases, raft: FakeRaftService.leading(), limits: limits)
    }

    private func items(_ count: Int, _ fields: JSONObject = [:]) -> JSONValue {
        var item = fields
        item["lease"] = "db"
        return ["leases": .array(Array(repeating: .object(item), count: count))]
    }

    @Test("log-ins of agents and failed log-ins are limited separately, and neither limit affects users")
    func logins() async throws {
        let agent = try self.services { $0.loginBurst = 2 }
        var codes: [String?] = []
        for (tag, token) in [("user-admin", "wrong"), ("unit-mysql-0", agent.token), ("user-admin", agent.token)] {
            for _ in 1...3 { codes.append(await failure { try await agent.session().logIn(tag, token) }?.code) }
        }
        #expect(
            codes == ["unauthorized access", "unauthorized access", "try again", nil, nil, "try again", nil, nil, nil]
        )
    }

    @Test("repeated events are summarized in the audit log, which contains no token")
    func audit() async throws {
        let agent = try self.services { $0.loginBurst = 0 }
        for _ in 0..<AuditLog.limit + 5 {
            _ = await failure { try await agent.session().logIn("user-\(agent.token)", "admin") }
        }
        agent.services.audit.summarize()
        #expect(agent.audited.all.count == AuditLog.limit + 1)
        #expect(agent.audited.all.last == "omitted 5 more events login-failed")
        #expect(!agent.audited.all.joined().contains(agent.token.prefix(8)))
    }

    @Test("an account can open only so many connections at the same time")
    func connections() async throws {
        let agent = try self.services { $0.accountConnections = 1 }
        let (token, first) = (agent.setAccount("user-a", .user), agent.session())
        _ = try await first.logIn("user-a", token)
        #expect(await failure { try await agent.session().logIn("user-a", token) }?.code == "try again")
        _ = try await agent.loggedIn(as: "user-b", .user)
        try await first.close()
        _ = try await agent.session().logIn("user-a", token)
    }

    @Test("each lease of a wait counts against the account's limit until the wait ends")
    func waits() async throws {
        let leases = FakeLeases { $0.isFree = nil }
        let agent = try self.services(leases) { $0.accountWaits = 20 }
        let (token, first, second) = (agent.setAccount("user-a", .user), agent.session(), agent.session())
        for session in [first, second] { _ = try await session.logIn("user-a", token) }
        async let waiting = failure { try await first.lease("Wait", self.items(20)) }
        _ = await leases.waits.first { _ in true }
        #expect(await failure { try await second.lease("Wait", self.items(1)) }?.code == "try again")
        try await first.close()
        _ = await waiting
        _ = try await second.lease("Watch", ["limit": 10_000])
    }

    @Test("busy accounts leave waits and connections for another one")
    func sharedWaits() throws {
        var limits = APILimits()
        (limits.accountWaits, limits.server.connections) = (100, 1_000)
        let shared = SharedQuota()
        let quotas = (0...50).map { AccountQuota($0, role: .user, limits, sharing: shared) }
        for _ in 0..<100 {
            for quota in quotas.dropFirst() { _ = (try? quota.addWaits(1), try? quota.addConnection()) }
        }
        #expect(throws: RPCFailure.self) { try quotas[1].addWaits(1) }
        #expect(throws: RPCFailure.self) { try quotas[1].addConnection() }
        try quotas[0].addWaits(1)
        try quotas[0].addConnection()
    }

    @Test("an account has a rate only if the operator sets one", arguments: [0, 1_000])
    func rate(bytesPerSecond: Int) async throws {
        let session = try await self.services { $0.accountBytesPerSecond = bytesPerSecond }.loggedIn(
            as: "user-a",
            .user
        )
        let claims = self.items(1_000, ["holder": "a", "duration-ms": 5_000])
        _ = try await session.lease("Claim", claims)
        #expect(
            await failure { try await session.lease("Claim", claims) }?.code
                == (bytesPerSecond == 0 ? nil : "try again")
        )
    }

    @Test("a quota counts what the account holds, and what it has requested until the replica contains the outcome")
    func reservations() throws {
        var (limits, one) = (APILimits(), Usage())
        (limits.accountLeases, one.leases) = (2, 1)
        let quota = AccountQuota(1, role: .user, limits, sharing: SharedQuota())
        try quota.reserve(one, held: one, appliedIndex: 1)
        #expect(throws: RPCFailure.self) { try quota.reserve(one, held: one, appliedIndex: 1) }
        quota.endReservation(one, after: [.rejected(Rejection(.overloaded))])
        try quota.reserve(one, held: one, appliedIndex: 1)
        quota.endReservation(one, after: [.applied(.notHeld, index: 3)])
        #expect(throws: RPCFailure.self) { try quota.reserve(one, held: one, appliedIndex: 2) }
        try quota.reserve(one, held: one, appliedIndex: 3)
    }

    @Test("an account gets only so many leases and pins, and can still extend")
    func leasesAndPins() async throws {
        let agent = try self.services { ($0.accountLeases, $0.accountPins) = (3, 2) }
        let session = try await agent.loggedIn(as: "user-a", .operator)
        let claim: JSONObject = ["holder": "a", "duration-ms": 5_000]
        for (method, limit, fields) in [("Claim", 3, claim), ("Pin", 2, ["entity": "backup"])] {
            #expect(
                await failure { try await session.lease(method, self.items(limit + 1, fields)) }?.code
                    == "quota limit exceeded"
            )
            _ = try await session.lease(method, self.items(limit, fields))
        }
        _ = try await session.lease("Extend", self.items(4, claim))
        #expect(agent.audited.all.contains { $0.contains("a pin for a/backup") })
    }

    @Test("an account that reads too much has to wait for scans, but not for extensions, watches or small checks")
    func scans() async throws {
        let leases = FakeLeases()
        let agent = try self.services(leases) { _ in }
        let session = try await agent.loggedIn(as: "user-a", .user)
        _ = agent.services.accounts.quotas["user-a"]?.scans?.charge(1 << 40)
        for (method, parameters) in [("List", [:]), ("Check", self.items(17))] {
            #expect(await failure { try await session.lease(method, parameters) }?.code == "try again")
        }
        _ = try await session.lease("Watch", [:])
        _ = try await session.lease("Check", self.items(16))
        _ = try await session.lease("Extend", self.items(1, ["holder": "a", "duration-ms": 5_000]))
        agent.services.logThrottledAccounts()
        #expect(leases.queries.isEmpty && agent.audited.all.last?.contains("account-scan-bytes-per-second") == true)
    }

    @Test("a page of a list ends after 1 MiB")
    func page() async throws {
        let agent = try TestServices()
        agent.setLeases(
            FakeLeases { script in
                for number in 0..<3_000 {
                    let key = LeaseKey(
                        namespace: "lease",
                        model: agent.identity.model,
                        name: "\(number)" + String(repeating: "x", count: 500)
                    )
                    script.records[key] = LeaseRecord(key: key, grant: nil, isPinned: true)
                }
            }
        )
        let page = try await agent.loggedIn().lease("List", ["limit": 10_000])
        #expect(page["more"] == true && (1 << 20..<1 << 20 + 1_000).contains(page.serialized.count))
    }

    @Test(
        "a new or removed token ends the connections and waits of its account, and no others",
        arguments: [Role.user, nil]
    )
    func revocation(newRole: Role?) async throws {
        let leases = FakeLeases { $0.isFree = nil }
        let agent = try TestServices(leases: leases, raft: FakeRaftService.leading())
        let (revoked, other) = (try await agent.loggedIn(), try await agent.loggedIn(as: "user-b", .user))
        async let waiting = failure { try await revoked.lease("Wait", self.items(1)) }
        _ = await leases.waits.first { _ in true }
        agent.setAccount("user-admin", newRole)
        #expect(await waiting == .cancelled)
        #expect(
            await revoked.closed.first { _ in true } == "the token was revoked, or the account's models have changed"
        )
        #expect(await failure { try await revoked.lease("Check", self.items(1)) } == .notLoggedIn)
        #expect(await failure { try await agent.loggedIn().call("Pinger", 1, "Ping") } == .wrongCredentials)
        _ = try await other.lease("Check", self.items(1))
    }

    @Test("clients leave enough files for other controllers", arguments: [(80, 20), (1_024, 768), (524_288, 16_000)])
    func files(openFiles: Int, connections: Int) {
        var limits = APILimits()
        limits.reserveFiles(of: openFiles)
        #expect(limits.server.connections == connections)
    }

    @Test(
        "a large answer to a watch ends early, and sooner if the account reads too much",
        arguments: [(0, 256 << 10), (1 << 40, 2 << 10)]
    )
    func largeWatch(used: Int, bytes: Int) async throws {
        let key = LeaseKey(namespace: "lease", model: "m", name: "db")
        let changes = (1...4_000 as ClosedRange<UInt32>).map {
            LeaseChange(
                kind: .claimed,
                key: key,
                holder: "a",
                token: FencingToken(1),
                cursor: WatchCursor(index: 1, offset: $0)
            )
        }
        let agent = try self.services(
            FakeLeases {
                $0.watch = { _ in WatchAnswer(changes: changes, cursor: WatchCursor(index: 9, offset: 0), gap: false) }
            }
        ) { _ in }
        let session = try await agent.loggedIn(as: "user-a", .user)
        _ = agent.services.accounts.quotas["user-a"]?.scans?.charge(used)
        let answer = try await session.lease("Watch", [:])
        #expect(
            (bytes..<bytes + 300).contains(answer.serialized.count)
                && answer["cursor"] == answer["changes"]?.array?.last?["cursor"]
        )
    }

    @Test(
        "an account gets three quarters of the state that others leave free, and an administrator all",
        arguments: [(Role.user, 599), (.admin, 800)]
    )
    func stateShare(role: Role, most: Int) throws {
        var limits = APILimits()
        limits.stateBytes = 1_000
        let quota = AccountQuota(1, role: role, limits, sharing: SharedQuota())
        try quota.reserve(Usage(bytes: most), held: .zero, stateBytes: 200, appliedIndex: 1)
        #expect(throws: RPCFailure.self) {
            try quota.reserve(Usage(bytes: 1), held: .zero, stateBytes: 200, appliedIndex: 1)
        }
    }
}
