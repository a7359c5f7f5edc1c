import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite struct LeadershipServiceTests {
    private func claim(
        _ application: JSONValue = "application-mysql",
        _ unit: JSONValue = "unit-mysql-0",
        _ duration: JSONValue = 60
    ) -> JSONValue {
        ["application-tag": application, "unit-tag": unit, "duration": duration]
    }

    private func error(_ session: TestSession, _ claim: JSONValue) async throws -> RPCFailure? {
        let answer = try await session.call("LeadershipService", 2, "ClaimLeadership", ["params": [claim]])
        let results = try #require(answer["results"]?.array)
        #expect(results.count == 1)
        guard let error = results.first?["error"] else { return nil }
        return RPCFailure(
            code: error["code"]?.string ?? "",
            message: error["message"]?.string ?? "",
            info: error["info"]
        )
    }

    @Test(
        "a unit and its application's agent can claim leadership for the unit",
        arguments: ["unit-mysql-0", "application-mysql"]
    )
    func claims(caller: String) async throws {
        let leases = FakeLeases()
        let agent = try TestServices(leases: leases)
        let session = try await agent.loggedIn(as: caller)
        #expect(try await self.error(session, self.claim()) == nil)
        let key = LeaseKey(namespace: "application-leadership", model: agent.identity.model, name: "mysql")
        #expect(leases.operations.map(\.command) == [.claim(key, holder: "mysql/0", milliseconds: 60_000)])
    }

    @Test("a duration with a fraction of a millisecond is rounded up")
    func fractions() async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn(as: "unit-mysql-0")
        #expect(try await self.error(session, self.claim("application-mysql", "unit-mysql-0", 5.0001)) == nil)
        guard case .claim(_, _, 5_001)? = leases.operations.first?.command else {
            Issue.record("\(leases.operations)")
            return
        }
    }

    @Test(
        "a duration shorter than five seconds or longer than five minutes is rejected",
        arguments: [4.9, 301, -60, 0, 1e300]
    )
    func durations(seconds: Double) async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn(as: "unit-mysql-0")
        let rejection = try await self.error(session, self.claim("application-mysql", "unit-mysql-0", .double(seconds)))
        #expect(rejection == RPCFailure(code: "", message: "invalid duration"))
        #expect(leases.operations.isEmpty)
    }

    @Test(
        "an agent cannot claim leadership for a unit that it does not represent",
        arguments: ["unit-mysql-1", "unit-wiki-0", "application-wiki", "machine-0"]
    )
    func others(caller: String) async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn(as: caller)
        #expect(try await self.error(session, self.claim()) == .permissionDenied)
        #expect(leases.operations.isEmpty)
    }

    @Test("a unit cannot claim leadership of another application")
    func otherApplication() async throws {
        let session = try await TestServices(leases: FakeLeases()).loggedIn(as: "unit-wiki-0")
        #expect(try await self.error(session, self.claim("application-mysql", "unit-wiki-0")) == .permissionDenied)
    }

    @Test("users cannot call the LeadershipService facade")
    func users() async throws {
        let session = try await TestServices(leases: FakeLeases()).loggedIn()
        for method in ["ClaimLeadership", "BlockUntilLeadershipReleased"] {
            #expect(await failure { try await session.call("LeadershipService", 2, method) } == .permissionDenied)
        }
    }

    @Test("each invalid item gets its own error, and valid items are still processed")
    func badItems() async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn(as: "unit-mysql-0")
        let answer = try await session.call(
            "LeadershipService",
            2,
            "ClaimLeadership",
            [
                "params": [
                    self.claim("mysql"), self.claim("application-mysql", "mysql/0"),
                    self.claim("application-mysql", "unit-mysql-0", "60s"), self.claim(), 5, [:],
                    self.claim(.string(String(repeating: "a", count: 10_240))),
                ]
            ]
        )
        #expect(
            answer["results"]?.array?.map { $0["error"]?["message"]?.string } == [
                #""application-tag" must be a valid application tag, not "mysql""#,
                #""unit-tag" must be a valid unit tag, not "mysql/0""#,
                #""duration" must be a number of seconds"#, nil, #"an item of "params" must be an object"#,
                #""application-tag" is required"#, #""application-tag" must have from 1 to 256 bytes, not 10240"#,
            ]
        )
        #expect(leases.operations.count == 1)
    }

    @Test(
        "a failed claim returns the error that Juju uses for the same cause",
        arguments: [
            (
                .applied(
                    .held(by: Grant(holder: "mysql/1", token: FencingToken(1), remainingMilliseconds: 1)),
                    index: 1
                ),
                RPCFailure(code: "leadership claim denied", message: "leadership claim denied")
            ),
            (
                .applied(.revoking(remainingMilliseconds: 1), index: 1),
                RPCFailure(code: "leadership claim denied", message: "leadership claim denied")
            ),
            (
                .rejected(Rejection(.notLeader, leader: Leader(id: 2, address: "h:1"))),
                RPCFailure(
                    code: "not leader",
                    message: "not leader",
                    info: ["server-address": "h:1", "server-id": "2"]
                )
            ),
            (
                .rejected(Rejection(.deadlineExceeded)),
                RPCFailure(code: "deadline exceeded", message: "lease deadline exceeded")
            ),
            (
                .rejected(Rejection(.overloaded)),
                RPCFailure(code: "lease error", message: "lease operation dropped", info: ["type": "lease-dropped"])
            ),
            (
                .unknown(Rejection(.tryAgain)),
                RPCFailure(code: "lease error", message: "lease operation timed out", info: ["type": "lease-timeout"])
            ),
        ] as [(OperationOutcome, RPCFailure)]
    )
    func failures(outcome: OperationOutcome, expected: RPCFailure) async throws {
        let session = try await TestServices(leases: FakeLeases { $0.perform = { _ in outcome } })
            .loggedIn(as: "unit-mysql-0")
        #expect(try await self.error(session, self.claim()) == expected)
    }

    // MARK: BlockUntilLeadershipReleased

    private func block(_ session: TestSession, _ name: JSONValue) async throws -> JSONValue {
        try await session.call("LeadershipService", 2, "BlockUntilLeadershipReleased", ["Name": name])
    }

    @Test("BlockUntilLeadershipReleased returns when the leadership is free")
    func released() async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn(as: "unit-mysql-1")
        #expect(try await self.block(session, "mysql") == [:])
        let key = await leases.waits.first { _ in true }
        #expect(key?.namespace == "application-leadership")
        #expect(key?.name == "mysql")
    }

    @Test("waiting for leadership is rejected for other applications and for invalid application names")
    func notReleased() async throws {
        let session = try await TestServices(leases: FakeLeases()).loggedIn(as: "unit-mysql-1")
        #expect(try await self.block(session, "wiki") == .object(RPCFailure.permissionDenied.asItem))
        #expect(try await self.block(session, "unit/1")["error"]?["code"] == "not valid")
        #expect(await failure { try await self.block(session, 5) }?.code == "not valid")
    }

    @Test("a wait for leadership continues when the lease manager restarts, and ends with the connection")
    func leaseManagerRestarts() async throws {
        let agent = try TestServices()
        let session = try await agent.loggedIn(as: "unit-mysql-1")
        async let answer = failure { try await self.block(session, "mysql") }
        let stopping = FakeLeases { $0.failure = LeaseServiceError(Rejection(.stopping)) }
        agent.setLeases(stopping)
        _ = await stopping.waits.first { _ in true }
        let held = FakeLeases { $0.isFree = nil }
        agent.setLeases(held)
        _ = await held.waits.first { _ in true }
        try await session.close()
        #expect(await answer == .cancelled)
    }
}
