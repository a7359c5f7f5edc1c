import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import NIOCore
import Testing

@testable import HoldfastManifolds

@Suite struct LoginTests {
    @Test("a session is freed when its connection has closed", arguments: [true, false])
    func sessionIsFreed(isLoggedIn: Bool) async throws {
        let agent = try TestServices()
        var client: TestSession? = isLoggedIn ? try await agent.loggedIn() : agent.session()
        weak let session = client?.session
        let eventLoop = try #require(client?.eventLoop)
        try await client?.close()
        client = nil
        // The event loop releases finished tasks only at the end of an iteration. Wait for a later iteration, so that
        // no task still refers to the session.
        try await eventLoop.flatSubmit { eventLoop.submit {} }.get()
        withExtendedLifetime(agent) { #expect(session == nil) }
    }

    @Test("a user's login with the correct token returns the controller, its servers and the facades")
    func user() async throws {
        let agent = try TestServices()
        let answer = try await agent.session().logIn("user-admin", agent.token)
        #expect(answer["controller-tag"] == .string("controller-\(agent.identity.clusterID)"))
        #expect(answer["model-tag"] == nil)
        #expect(answer["holdfast-version"] == "0.1.0")
        #expect(answer["user-info"]?["identity"] == "user-admin")
        #expect(answer["servers"]?.array?.count == 3)
        #expect(
            answer["servers"]?.array?.first
                == [["value": "127.0.0.1", "type": "ipv4", "scope": "local-cloud", "port": 17070]]
        )
        let facades = answer["facades"]?.array?.compactMap { $0["name"]?.string } ?? []
        #expect(facades.contains("Lease") && !facades.contains("Singular") && facades.count == Set(facades).count)
    }

    @Test("a login to the cluster's model returns the model's tag")
    func model() async throws {
        let agent = try TestServices()
        let answer = try await agent.session(.model(agent.identity.model)).logIn("unit-mysql-0", agent.token)
        #expect(answer["model-tag"] == .string("model-\(agent.identity.model)"))
        #expect(answer["user-info"] == nil)
    }

    @Test("a login to an unknown model reports the model as unknown only if the token is correct")
    func unknownModel() async throws {
        let agent = try TestServices(leases: FakeLeases(), raft: FakeRaftService.leading())
        let session = agent.session(.model("0000"))
        #expect(await failure { try await session.logIn("user-admin", "wrong") } == .wrongCredentials)
        let rejection = await failure { try await session.logIn("user-admin", agent.token) }
        #expect(rejection?.code == "model not found")
        #expect(rejection?.message == #"unknown model: "0000""#)
        // A controller that cannot reach the leader may not have received a newly created model yet. So the login must
        // fail with `try again`.
        agent.setLeases(FakeLeases { $0.failure = LeaseServiceError(Rejection(.tryAgain)) })
        #expect(await failure { try await session.logIn("user-admin", agent.token) }?.code == "try again")
    }

    @Test(
        "wrong names and wrong tokens get the same error, and the client may log in again",
        arguments: [
            ("user-admin", "wrong"), ("user-nobody", nil), ("nonsense", nil), ("", nil), ("unit-mysql-0", "wrong"),
            ("user-admin", ""),
        ]
            as [(String, String?)]
    )
    func wrong(tag: String, token: String?) async throws {
        let agent = try TestServices(raft: FakeRaftService.leading())
        let session = agent.session()
        let rejection = await failure { try await session.logIn(tag, token ?? agent.token) }
        #expect(rejection?.code == "unauthorized access")
        #expect(rejection?.message == "invalid entity name or password")
        _ = try await session.logIn("user-admin", agent.token)
    }

    @Test("credentials of the wrong type or with 10 kB are rejected, and the client may log in again")
    func badCredentials() async throws {
        let agent = try TestServices()
        let session = agent.session()
        let wrongType = await failure { try await session.call("Admin", 3, "Login", ["auth-tag": 5]) }
        #expect(wrongType?.message == #""auth-tag" must be a string"#)
        let huge = await failure {
            try await session.logIn("user-admin", String(repeating: "x", count: 10_240))
        }
        #expect(huge?.code == "not valid")
        _ = try await session.logIn("user-admin", agent.token)
    }

    @Test(
        "before login, all other calls are rejected and close the connection",
        arguments: ["Lease", "Pinger", "Nonsense"]
    )
    func beforeLogin(facade: String) async throws {
        let session = try TestServices().session()
        let rejection = await failure { try await session.call(facade, 1, "Ping") }
        #expect(rejection?.code == "unauthorized access")
        #expect(await session.closed.first { _ in true } == "the first request must be a login")
    }

    @Test("a second login is rejected, and the first one stays valid")
    func twice() async throws {
        let agent = try TestServices()
        let session = try await agent.loggedIn()
        let rejection = await failure { try await session.logIn("unit-mysql-0", agent.token) }
        #expect(rejection?.message == "already logged in")
        _ = try await session.call("Cluster", 1, "Status")
    }

    @Test("a controller that cannot serve does not call an unknown token wrong")
    func cutOff() async throws {
        var raft = FakeRaftService.leading()
        (raft.status.role, raft.status.leader) = (.follower, nil)
        let session = try TestServices(raft: raft).session()
        #expect(await failure { try await session.logIn("user-new", "unknown") }?.code == "try again")
    }

    @Test("too many failed logins close the connection")
    func tooMany() async throws {
        var limits = SessionLimits()
        limits.failedLogins = 2
        limits.loginTimeout = .hours(1)
        let session = try TestServices(raft: FakeRaftService.leading()).session(limits: limits)
        for _ in 0..<2 {
            #expect(await failure { try await session.logIn("user-admin", "wrong") } == .wrongCredentials)
        }
        #expect(await session.closed.first { _ in true } == "too many failed logins")
    }

    @Test("the server closes a connection without a login, and an agent's connection without pings")
    func silence() async throws {
        let agent = try TestServices()
        var limits = SessionLimits()
        limits.loginTimeout = .milliseconds(1)
        let stranger = agent.session(limits: limits)
        #expect(await stranger.closed.first { _ in true } == "no login in time")
        limits = SessionLimits()
        limits.pingTimeout = .milliseconds(1)
        let unit = try await agent.loggedIn(as: "unit-mysql-0", limits: limits)
        #expect(await unit.closed.first { _ in true } == "no ping in time")
    }

    @Test(
        "the error for an unknown method contains the facade, its version and the method",
        arguments: ["Nonsense", "Pinger"]
    )
    func notImplemented(facade: String) async throws {
        let session = try await TestServices().loggedIn()
        let rejection = await failure { try await session.call(facade, 9, "Ping") }
        #expect(rejection?.code == "not implemented")
        #expect(rejection?.message == "no such request - method \(facade)(9).Ping is not implemented")
        #expect(await failure { try await session.call("Pinger", 1, "Pong") }?.code == "not implemented")
        #expect(try await session.call("Pinger", 1, "Ping") == [:])
    }

    @Test("while the gate is closed, calls and logins fail with the error try again")
    func gate() async throws {
        let agent = try TestServices()
        let session = agent.session()
        _ = try await session.logIn("user-admin", agent.token)
        agent.services.gate.close()
        #expect(await failure { try await session.call("Cluster", 1, "Status") }?.code == "try again")
        #expect(
            await failure { try await agent.session().logIn("user-admin", agent.token) }?.code == "try again"
        )
    }

    @Test("after a rotation that keeps the old token, both tokens work, and only the old one's clients end with it")
    func oldToken() async throws {
        let agent = try TestServices()
        let (before, old, new) = (try await agent.loggedIn(), agent.session(), agent.session())
        let rotation = LeaseCommand.rotateToken(
            "user-admin",
            to: .active(.admin, tokenHash: Account.hash(of: "new"), models: [0]),
            oldHash: Account.hash(of: agent.token),
            milliseconds: 500,
            version: 0
        )
        var state = LeaseState()
        _ = state.apply(
            LeaseBatch(
                clock: .zero,
                operations: [.init(id: .random(), notAfter: GlobalTime(milliseconds: 1), command: rotation)]
            )
        )
        agent.services.accounts.update(state.accounts)
        _ = try await before.call("Pinger", 1, "Ping", [:])
        _ = try await old.logIn("user-admin", agent.token)
        _ = try await new.logIn("user-admin", "new")

        _ = state.apply(LeaseBatch(clock: GlobalTime(milliseconds: 1_000), operations: []))
        agent.services.accounts.update(state.accounts)
        for session in [before, old] { #expect(await session.closed.first { _ in true }?.contains("revoked") == true) }
        _ = try await new.call("Pinger", 1, "Ping", [:])
        #expect(agent.services.accounts.current.accounts(token: agent.token).isEmpty)
    }
}
