import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite struct RoleTests {
    private let agent: TestServices
    private let leases = FakeLeases()

    init() throws {
        var raft = FakeRaftService.leading()
        self.agent = try TestServices(leases: self.leases, faultInjection: true)
        let key = LeaseKey(namespace: "lease", model: self.agent.identity.model, name: "bobs")
        let claim = LeaseOperation(
            id: .random(),
            notAfter: GlobalTime(milliseconds: 1),
            command: .claim(key, holder: "bob", milliseconds: 9_000)
        )
        var session = claim
        session.id = .random()
        session.command = .claim(
            LeaseKey(namespace: "session", model: key.model, name: "b"),
            holder: "bob",
            milliseconds: 9_000
        )
        _ = try raft.state.apply(entry: LeaseBatch(clock: .zero, operations: [claim, session]).encoded())
        self.agent.setRaft(raft)
    }

    private static let forUsers = [
        "Lease", "Model", "Record", "Overview", "ModelManager", "Controller", "ModelConfig", "Client", "AllWatcher",
    ]

    @Test(
        "a role cannot call any method outside its facades",
        arguments: [
            ("agent", "unit-mysql-0", ["LeadershipService"]), ("user", "user-a", Self.forUsers),
            ("operator", "user-a", Self.forUsers + ["Engine"]),
            ("admin", "user-a", Self.forUsers + ["Engine", "Account", "Certificates", "Members", "Backup"]),
        ]
    )
    func facades(role: String, tag: String, own: [String]) async throws {
        let session = self.agent.session()
        let welcome = try await session.logIn(tag, self.agent.setAccount(tag, Role(rawValue: role)))
        let permitted = Set(own + ["Admin", "Pinger", "Cluster", "LeadershipPinning"])
        #expect(Set(welcome["facades"]?.array?.compactMap { $0["name"]?.string } ?? []) == permitted)
        for facade in FacadeRegistry.all.list where !permitted.contains(facade.name) {
            for method in facade.methods.keys {
                let parameters: JSONValue = ["leases": [["lease": "db", "holder": "a", "duration-ms": 5_000]]]
                let rejection = await failure {
                    try await session.call(facade.name, facade.version, method, parameters)
                }
                #expect(rejection?.code == "unauthorized access", "\(facade.name).\(method)")
            }
        }
        #expect(self.leases.operations.isEmpty)
    }

    @Test("an unused join token of release 0.8 cannot log in")
    func joinToken() {
        let token = self.agent.setAccount("user-join-4", .user)
        #expect(self.agent.services.accounts.current.accounts(token: token).isEmpty)
    }

    /// For each operation: the API method, the JSON fields of its request, and the lowest role with which the account
    /// `user-alice` may call it.
    private static let operations: [(String, String, String)] =
        ["Claim", "Extend"].flatMap { method in
            [
                (#""holder":"alice""#, "user"), (#""holder":"alice/cron","instance":"1""#, "user"),
                (#""holder":"user-alice""#, "user"),
                (#""holder":"bob""#, "operator"), (#""holder":"alice2""#, "operator"),
                (#""holder":"bob/alice""#, "operator"),
                (#""holder":"alice","namespace":"singular-controller""#, "admin"),
                (#""holder":"alice/0","namespace":"application-leadership""#, "admin"),
            ].map { (method, #""lease":"db","duration-ms":5000,\#($0)"#, $1) }
        } + [
            ("Claim", #""lease":"bobs","holder":"alice","duration-ms":5000,"priority":1"#, "user"),
            ("Claim", #""lease":"bobs","holder":"alice","duration-ms":5000,"priority":1,"hand-over":true"#, "operator"),
            ("Revoke", #""lease":"db","holder":"alice""#, "user"),
            ("Revoke", #""lease":"db","holder":"bob""#, "operator"),
            ("Revoke", #""lease":"db""#, "operator"), ("Revoke", #""lease":"db","force":true"#, "operator"),
            ("Revoke", #""lease":"db","holder":"alice/0","namespace":"application-leadership""#, "operator"),
            ("Claim", #""lease":"db","holder":"alice","instance":"b","session":true"#, "operator"),
            ("Claim", #""lease":"db","holder":"alice","instance":"a","session":true"#, "user"),
            ("Pin", #""lease":"db""#, "operator"), ("Unpin", #""lease":"db""#, "operator"),
            ("Unpin", #""lease":"db","force":true"#, "operator"),
        ]

    @Test(
        "a role can perform only its operations on leases, and each rejection is logged",
        arguments: [Role.user, .operator, .admin]
    )
    func operations(role: Role) async throws {
        let session = try await self.agent.loggedIn(as: "user-alice", role)
        var permitted = 0
        for (method, item, lowest) in Self.operations {
            let parameters = try JSONValue.parse(#"{"leases":[{\#(item)}]}"#)
            let isPermitted = role.includes(try #require(Role(rawValue: lowest)))
            let rejection = await failure { try await session.lease(method, parameters) }
            #expect(rejection?.code == (isPermitted ? nil : "unauthorized access"), "\(method) \(item)")
            if isPermitted { permitted += 1 }
        }
        #expect(self.leases.operations.count == permitted)
        #expect(
            self.agent.audited.all.count { $0.hasPrefix("user-alice from 192.0.2.1 cannot call") } == Self.operations
                .count - permitted
        )
        #expect(self.agent.audited.all.contains { $0.contains("a forced revocation on lease/db") } == (role != .user))
    }

    @Test(
        "a token is valid only for its own account, except that administrators can act for agents",
        arguments: [
            ("user-a", Role.user, ["user-a"]), ("user-a", .operator, ["user-a"]),
            ("unit-mysql-0", .agent, ["unit-mysql-0"]),
            ("application-mysql", .agent, ["application-mysql", "unit-mysql-0", "unit-mysql-1"]),
            (
                "user-a", .admin,
                ["user-a", "application-mysql", "unit-mysql-0", "unit-mysql-1", "unit-web-0", "machine-0"]
            ),
        ]
    )
    func tags(account: String, role: Role, permitted: [String]) async throws {
        let token = self.agent.setAccount(account, role)
        for tag in [
            "user-a", "user-admin", "application-mysql", "unit-mysql-0", "unit-mysql-1", "unit-web-0", "machine-0",
            "controller-1",
        ] {
            #expect(
                await (failure { try await self.agent.session().logIn(tag, token) } == nil) == permitted.contains(tag),
                "\(tag)"
            )
        }
    }

    @Test("a unit claims and pins only its own application, and a user pins none")
    func units() async throws {
        let unit = try await self.agent.loggedIn(as: "unit-mysql-0", .agent)
        let claims = [("mysql", "mysql-0"), ("web", "web-0"), ("web", "mysql-0"), ("mysql", "mysql-1")].map {
            ["application-tag": "application-\($0)", "unit-tag": "unit-\($1)", "duration": 30] as JSONValue
        }
        _ = try await unit.call("LeadershipService", 2, "ClaimLeadership", ["params": .array(claims)])
        _ = try await unit.call("LeadershipPinning", 1, "PinApplicationLeaders")
        let user = try await self.agent.loggedIn(as: "user-mysql", .user)
        #expect(
            await failure { try await user.call("LeadershipPinning", 1, "PinApplicationLeaders") }?.code
                == "unauthorized access"
        )
        #expect(self.leases.operations.map(\.command.key?.name) == ["mysql", "mysql"])
    }
}
