import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite("Only the holder releases", .timeLimit(.minutes(5))) struct ForeignRevokeTests {
    /// The example in docs/leases/api.md.
    private static let whole = "@PrG9Q5lH63Yp.0123456789abcdef0123456789abcdef"
    private static let shown = "@PrG9Q5lH63Yp"
    private static let earlierID = OperationID(high: 1, low: 2)

    private let services: TestServices
    private let leases: FakeLeases
    private let key: LeaseKey
    private let token: FencingToken

    /// The replica learns of the holder only when it catches up.
    init() throws {
        self.services = try TestServices(raft: FakeRaftService.leading())
        self.key = LeaseKey(namespace: "lease", model: self.services.identity.model, name: "db")
        let claim = LeaseOperation(
            id: Self.earlierID,
            notAfter: GlobalTime(milliseconds: 1),
            command: .claim(self.key, holder: Holder("a", instance: Self.shown), milliseconds: 9_000)
        )
        var raft = FakeRaftService.leading()
        _ = raft.state.apply(LeaseBatch(clock: .zero, operations: [claim]))
        self.token = try #require(raft.state.lease(self.key)).token
        self.leases = FakeLeases { [set = self.services.setRaft, raft] in $0.onCheck = { set(raft) } }
        self.services.setLeases(self.leases)
    }

    /// Returns the operation into which the controller converts a request of the user `a`.
    private func operation(_ method: String = "Revoke", _ fields: JSONObject) async throws -> LeaseOperation {
        var item: JSONObject = ["lease": "db", "holder": "a"]
        for member in fields.members { item[member.key] = member.value }
        _ = try await self.services.loggedIn(as: "user-a", .user).lease(method, ["leases": [.object(item)]])
        return try #require(self.leases.operations.last)
    }

    @Test("new instances differ, and permit a release only with their private part")
    func newInstances() {
        let instances = (0..<100).map { _ in PrivateInstance.random() }
        let shown = Set(instances.map(PrivateInstance.shownPart(of:)))
        #expect(shown.count == 100 && shown.allSatisfy { $0.utf8.count == 13 })
        #expect(instances.allSatisfy { PrivateInstance.permitsRelease($0) })
        #expect(!shown.contains { PrivateInstance.permitsRelease($0) })
    }

    @Test("the private part makes a revoke a release, and never reaches the replicated state")
    func release() async throws {
        let holder = Holder("a", instance: Self.shown)
        let revoke = try await self.operation("Revoke", ["instance": .string(Self.whole)])
        #expect(revoke.command == .revoke(self.key, holder: holder, force: false))
        let claim = try await self.operation("Claim", ["instance": .string(Self.whole), "duration-ms": 5_000])
        #expect(claim.holder?.text == holder.text)
    }

    @Test(
        "an instance that a script has chosen is stored whole, and permits a release",
        arguments: ["1", "@host", "@example.org1", "run-1234567890", Self.shown + "x", Self.shown + ".short"]
    )
    func scripts(instance: String) async throws {
        let revoke = try await self.operation("Revoke", ["instance": .string(instance)])
        #expect(revoke.command == .revoke(self.key, holder: Holder("a", instance: instance), force: false))
    }

    @Test(
        "without the right private part, a revoke is an operator's revoke of that tenure",
        arguments: [Self.shown, Self.shown + "." + String(repeating: "0", count: 32)],
        [false, true]
    )
    func foreign(instance: String, force: Bool) async throws {
        let revoke = try await self.operation("Revoke", ["instance": .string(instance), "force": .bool(force)])
        #expect(revoke.command == .revoke(self.key, holder: nil, force: force))
        #expect(revoke.token == self.token)
    }

    @Test(
        "such a revoke affects no other holder, instance or tenure",
        arguments: [["holder": "a/other"], ["instance": "@aaaaaaaaaaaa"], ["token": 999]] as [JSONObject]
    )
    func otherTenure(change: JSONObject) async throws {
        var fields = change
        fields["instance"] = change["instance"] ?? .string(Self.shown)
        let revoke = try await self.operation("Revoke", fields)
        #expect(revoke.holder == nil && revoke.token == FencingToken((1 << 53) - 1))
    }

    @Test("a user cannot send such a revoke for another account")
    func otherAccount() async throws {
        let session = try await self.services.loggedIn(as: "user-b", .user)
        let item: JSONValue = ["lease": "db", "holder": "a", "instance": .string(Self.shown)]
        #expect(await failure { try await session.lease("Revoke", ["leases": [item]]) }?.code == "unauthorized access")
    }

    @Test("a repeated revoke asks for the outcome of its first attempt")
    func repeated() async throws {
        let id = JSONValue.string(Self.earlierID.hexadecimal)
        let query = try await self.operation("Revoke", ["instance": .string(Self.shown), "operation-id": id])
        #expect(query.command == .resolve(self.key, Self.earlierID, notAfter: .zero))
    }

    @Test("a user cannot flood the audit log with such revokes")
    func auditLimit() async throws {
        for _ in 0...AuditLog.limit { _ = try await self.operation("Revoke", ["instance": .string(Self.shown)]) }
        #expect(self.services.audited.all.count { $0.contains("requested a revocation") } == AuditLog.limit)
    }
}
