import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore
import Testing

@testable import HoldfastManifolds

@Suite struct LeaseFacadeTests {
    private static let id = "0123456789abcdef0123456789abcdef"
    private static let grant = Grant(holder: "other", token: FencingToken(41), remainingMilliseconds: 900)

    private func claim(_ lease: String = "db") -> JSONValue {
        ["lease": .string(lease), "holder": "a", "duration-ms": 30_000, "operation-id": .string(Self.id)]
    }

    private func bulk(_ items: JSONValue..., timeout: Int64 = 1_000) -> JSONValue {
        ["leases": .array(items), "timeout-ms": .int(timeout)]
    }

    @Test("a granted claim returns the holder, the token and the remaining time")
    func granted() async throws {
        let leases = FakeLeases()
        let agent = try TestServices(leases: leases)
        let answer = try await agent.loggedIn().lease("Claim", self.bulk(self.claim()))
        #expect(
            answer == [
                "results": [
                    [
                        "lease": "db", "outcome": "applied", "holder": "a", "token": 7, "expires-in-ms": 30_000,
                        "next-renewal-in-ms": 15_000, "operation-id": .string(Self.id),
                    ]
                ]
            ]
        )
        let operation = try #require(leases.operations.first)
        #expect(operation.id.hexadecimal == Self.id)
        let key = LeaseKey(namespace: "lease", model: agent.identity.model, name: "db")
        #expect(operation.command == .claim(key, holder: "a", milliseconds: 30_000))
        let timeout = try #require(leases.timeouts.first)
        #expect(timeout <= .seconds(1))
    }

    @Test("after a log-in with brief-results, a grant does not repeat the request", arguments: ["Claim", "Extend"])
    func brief(method: String) async throws {
        let agent = try TestServices(leases: FakeLeases())
        let session = agent.session()
        let login: JSONValue = ["auth-tag": "user-admin", "credentials": .string(agent.token), "brief-results": true]
        _ = try await session.call("Admin", 3, "Login", login)
        let result: JSONValue = [
            "outcome": "applied", "token": 7, "expires-in-ms": 30_000, "next-renewal-in-ms": 15_000,
        ]
        #expect(try await session.lease(method, self.bulk(self.claim())) == ["results": [result]])
    }

    @Test(
        "all other results are complete even with brief-results",
        arguments: [.applied(.held(by: Self.grant), index: 1), .unknown(Rejection(.tryAgain))] as [OperationOutcome]
    )
    func notBrief(outcome: OperationOutcome) {
        let command = LeaseCommand.claim(
            LeaseKey(namespace: "lease", model: "m", name: "db"),
            holder: "a",
            milliseconds: 2_000
        )
        let operation = LeaseOperation(id: .random(), notAfter: .zero, command: command)
        let texts = [true, false].map { isBrief in
            RPCResult.writing { $0.writeOutcome(outcome, of: operation, isBrief: isBrief) }.text
        }
        #expect(texts[0] == texts[1])
    }

    @Test(
        "each outcome is encoded as the expected JSON",
        arguments: [
            (
                .applied(.held(by: Self.grant), index: 1),
                ["outcome": "held", "holder": "other", "token": 41, "expires-in-ms": 900]
            ),
            (.applied(.notHeld, index: 1), ["outcome": "never", "reason": "not-held"]),
            (.applied(.expired, index: 1), ["outcome": "never", "reason": "expired"]),
            (.applied(.invalid("why"), index: 1), ["outcome": "never", "reason": "invalid", "message": "why"]),
            (.applied(.revoked, index: 1), ["outcome": "applied"]),
            (.applied(.revoking(remainingMilliseconds: 5), index: 1), ["outcome": "applied", "expires-in-ms": 5]),
            (.applied(.pinned(true), index: 1), ["outcome": "applied", "pinned": true]),
            (
                .rejected(Rejection(.overloaded, retryAfterMilliseconds: 250)),
                ["outcome": "refused", "reason": "overloaded", "retry-after-ms": 250]
            ),
            (.rejected(Rejection(.tryAgain)), ["outcome": "never", "reason": "try-again"]),
            (.rejected(Rejection(.notLeader)), ["outcome": "never", "reason": "not-leader"]),
            (.rejected(Rejection(.deadlineExceeded)), ["outcome": "never", "reason": "deadline-exceeded"]),
            (.unknown(Rejection(.stopping)), ["outcome": "unknown", "reason": "stopping"]),
            (
                .applied(.refused("full"), index: 1),
                ["outcome": "refused", "reason": "full", "message": "full"]
            ),
            (
                .applied(.closed(.untilOpened), index: 1),
                [
                    "outcome": "refused", "reason": "closed", "message": .string(Closed.untilOpened.reason),
                    "retry-after-ms": 1_000,
                ]
            ),
            (
                .applied(.resolved(.denied(.revoking(remainingMilliseconds: 5))), index: 1),
                ["outcome": "never", "reason": "revoking", "expires-in-ms": 5]
            ),
            (.applied(.resolved(.denied(.revoked)), index: 1), ["outcome": "never", "reason": "not-held"]),
            (.applied(.resolved(.never), index: 1), ["outcome": "never", "reason": "not-applied"]),
            (.applied(.resolved(.forgotten), index: 1), ["outcome": "unknown", "reason": "forgotten"]),
            (
                .applied(.resolved(.applied(.granted(Self.grant))), index: 1),
                ["outcome": "applied", "holder": "other", "token": 41, "expires-in-ms": 900]
            ),
            (
                .applied(.resolved(.applied(.revoking(remainingMilliseconds: 5))), index: 1),
                ["outcome": "applied", "reason": "revoking", "expires-in-ms": 5]
            ),
        ] as [(OperationOutcome, JSONObject)]
    )
    func outcomes(outcome: OperationOutcome, expected: JSONObject) throws {
        let key = LeaseKey(namespace: "n", model: "m", name: "db")
        var result = try Self.written(outcome, of: .revoke(key, holder: nil, force: false))
        #expect(result["lease"] == "db")
        result["lease"] = nil
        #expect(result == expected)
    }

    /// The JSON result of one command, without the operation's id.
    private static func written(_ outcome: OperationOutcome, of command: LeaseCommand) throws -> JSONObject {
        var text = ByteBuffer()
        let id = try #require(OperationID(hexadecimal: Self.id))
        text.writeJSON { $0.writeOutcome(outcome, of: LeaseOperation(id: id, notAfter: .zero, command: command)) }
        var result = try #require(try JSONValue.parse(text).object)
        #expect(result["operation-id"] == .string(Self.id))
        result["operation-id"] = nil
        return result
    }

    @Test("guarantee 2: a claim or extension that fails because of a pending revoke is not reported as applied")
    func revoking() throws {
        let key = LeaseKey(namespace: "n", model: "m", name: "db")
        let commands: [LeaseCommand] = [
            .claim(key, holder: "a", milliseconds: 2_000), .extend(key, holder: "a", milliseconds: 2_000),
        ]
        for command in commands {
            let met = try Self.written(.applied(.revoking(remainingMilliseconds: 5), index: 1), of: command)
            #expect(met == ["lease": "db", "outcome": "never", "reason": "revoking", "expires-in-ms": 5])
            let over = try Self.written(.applied(.revoked, index: 1), of: command)
            #expect(over == ["lease": "db", "outcome": "never", "reason": "not-held"])
        }
    }

    @Test("guarantee 3: a valid not-after-ms is passed on unchanged, and an invalid one is rejected")
    func notAfter() async throws {
        let leases = FakeLeases()
        let raft = FakeRaftService.leading(globalTime: GlobalTime(milliseconds: 1_000))
        let session = try await TestServices(leases: leases, raft: raft).loggedIn()
        func item(_ notAfter: JSONValue, id: JSONValue = .string(Self.id)) -> JSONValue {
            [
                "lease": "db", "holder": "a", "duration-ms": 30_000, "operation-id": id, "not-after-ms": notAfter,
            ]
        }
        let answer = try await session.lease(
            "Claim",
            self.bulk(item(121_000), item(121_001), item(5_000, id: nil), item(-1), item("x"))
        )
        #expect(answer["global-time-ms"] == 1_000)
        #expect(leases.operations.map(\.notAfter) == [GlobalTime(milliseconds: 121_000)])
        let results = try #require(answer["results"]?.array)
        #expect(results[0]["outcome"] == "applied")
        #expect(results.dropFirst().map { $0["error"]?["code"] } == Array(repeating: "not valid", count: 4))
        #expect(
            results.dropFirst().prefix(2).map { $0["error"]?["message"]?.string } == [
                #""not-after-ms" must be at most 120000 milliseconds after the global time 1000"#,
                #""not-after-ms" is for operations with an "operation-id""#,
            ]
        )
    }

    @Test("logins and reads return the global time while Raft is available")
    func globalTime() async throws {
        let raft = FakeRaftService.leading(globalTime: GlobalTime(milliseconds: 1_000))
        let agent = try TestServices(leases: FakeLeases(), raft: raft)
        let session = agent.session()
        #expect(try await session.logIn("user-admin", agent.token)["global-time-ms"] == 1_000)
        for method in ["Check", "Wait"] {
            #expect(try await session.lease(method, self.bulk(["lease": "db"]))["global-time-ms"] == 1_000)
        }
        #expect(try await session.lease("List", [:])["global-time-ms"] == 1_000)
        agent.setRaft(nil)
        #expect(try await session.lease("List", [:])["global-time-ms"] == nil)
    }

    @Test("each method sends the matching command to the lease manager")
    func commands() async throws {
        let leases = FakeLeases()
        let agent = try TestServices(leases: leases)
        let session = try await agent.loggedIn()
        let key = LeaseKey(namespace: "x", model: agent.identity.model, name: "db")
        _ = try await session.lease(
            "Extend",
            self.bulk(["lease": "db", "namespace": "x", "holder": "a", "duration-ms": 2_000])
        )
        _ = try await session.lease("Revoke", self.bulk(["lease": "db", "namespace": "x", "holder": "a"]))
        _ = try await session.lease("Revoke", self.bulk(["lease": "db", "namespace": "x", "force": true]))
        _ = try await session.lease("Pin", self.bulk(["lease": "db", "namespace": "x"]))
        _ = try await session.lease("Pin", self.bulk(["lease": "db", "namespace": "x", "entity": "me"]))
        _ = try await session.lease("Unpin", self.bulk(["lease": "db", "namespace": "x"]))
        _ = try await session.lease("Unpin", self.bulk(["lease": "db", "namespace": "x", "force": true]))
        #expect(
            leases.operations.map(\.command) == [
                .extend(key, holder: "a", milliseconds: 2_000),
                .revoke(key, holder: "a", force: false),
                .revoke(key, holder: nil, force: true),
                .pin(key, entity: "user-admin"),
                .pin(key, entity: "me"),
                .unpin(key, entity: "user-admin"),
                .unpin(key, entity: nil),
            ]
        )
    }

    @Test("each invalid item gets its own error, and valid items are still processed")
    func badItems() async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn()
        let answer = try await session.lease(
            "Claim",
            self.bulk(
                ["lease": "", "holder": "a", "duration-ms": 30_000],
                self.claim("good"),
                ["lease": "db", "holder": "a", "duration-ms": -1],
                ["lease": "db", "holder": "a", "duration-ms": 30_000, "colour": "red"],
                ["lease": "db", "duration-ms": 30_000],
                ["lease": "db", "holder": "a", "duration-ms": 30_000, "operation-id": "xyz"],
                ["lease": "db", "holder": "a", "duration-ms": 30_000, "model": "elsewhere"],
                "db"
            )
        )
        let results = try #require(answer["results"]?.array)
        #expect(results.count == 8)
        #expect(results[1]["outcome"] == "applied")
        #expect(
            results.map { $0["error"]?["message"]?.string } == [
                #""lease" must not be empty"#, nil,
                #""duration-ms" must be from 2000 to 86400000 milliseconds, not -1"#,
                #"unknown field "colour""#, #""holder" is required"#,
                #""operation-id" must be 32 hexadecimal digits"#, #"unknown model: "elsewhere""#,
                #"an item of "leases" must be an object"#,
            ]
        )
        #expect(results[6]["error"]?["code"] == "model not found")
        #expect(results[0]["error"]?["code"] == "not valid")
        #expect(leases.operations.map(\.command.key?.name) == ["good"])
    }

    @Test("a call with invalid parameters is rejected, and the session can still be used")
    func badCalls() async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn()
        let bad: [JSONValue] = [
            [:], ["leases": "db"], ["leases": [], "colour": 1], ["leases": [self.claim()], "timeout-ms": 0],
            ["leases": [self.claim()], "timeout-ms": 1e99], .array([]),
            ["leases": .array(Array(repeating: self.claim(), count: 1_001))],
        ]
        for parameters in bad {
            #expect(await failure { try await session.lease("Claim", parameters) }?.code == "not valid")
        }
        #expect(leases.operations.isEmpty)
        #expect(try await session.lease("Claim", ["leases": []]) == ["results": []])
    }

    @Test("agents cannot call the Lease facade")
    func agents() async throws {
        let session = try await TestServices(leases: FakeLeases()).loggedIn(as: "unit-mysql-0")
        #expect(await failure { try await session.lease("Claim", ["leases": []]) }?.code == "unauthorized access")
    }

    // MARK: Reads

    @Test("Check returns the holder and the token, and whether they match the expected ones")
    func check() async throws {
        let agent = try TestServices()
        let key = LeaseKey(namespace: "lease", model: agent.identity.model, name: "db")
        agent.setLeases(FakeLeases { $0.records = [key: LeaseRecord(key: key, grant: Self.grant, isPinned: true)] })
        let session = try await agent.loggedIn()
        let answer = try await session.lease(
            "Check",
            self.bulk(
                ["lease": "db"],
                ["lease": "db", "holder": "other", "token": 41],
                ["lease": "db", "holder": "a"],
                ["lease": "db", "token": 40],
                ["lease": "free"],
                ["lease": "db", "token": -1]
            )
        )
        let results = try #require(answer["results"]?.array)
        #expect(
            results[0] == [
                "lease": "db", "outcome": "held", "holder": "other", "token": 41, "expires-in-ms": 900, "pinned": true,
                "candidates": 0, "matches": true,
            ]
        )
        #expect(results[1...4].map { $0["matches"]?.bool } == [true, false, false, false])
        #expect(results[4] == ["lease": "free", "outcome": "free", "matches": false])
        #expect(results[5]["error"]?["code"] == "not valid")
    }

    @Test("History returns the tenures of a lease")
    func history() async throws {
        let agent = try TestServices(leases: FakeLeases())
        let answer = try await agent.loggedIn().lease("History", ["lease": "db"])
        #expect(
            answer == [
                "tenures": [
                    [
                        "token": 7, "holder": "a", "instance": "1", "start-ms": 1_000, "end-ms": 2_000,
                        "reason": "expired",
                    ]
                ]
            ]
        )
    }

    @Test("List returns the leases in pages")
    func list() async throws {
        let agent = try TestServices()
        let model = agent.identity.model
        let keys = ["a", "b", "c"].map { LeaseKey(namespace: "lease", model: model, name: $0) }
        let leases = FakeLeases { script in
            for key in keys { script.records[key] = LeaseRecord(key: key, grant: Self.grant, isPinned: false) }
        }
        agent.setLeases(leases)
        let session = try await agent.loggedIn()
        let first = try await session.lease("List", ["limit": 2])
        #expect(first["more"] == true)
        #expect(first["leases"]?.array?.compactMap { $0["lease"]?.string } == ["a", "b"])
        let last = try #require(first["leases"]?.array?.last)
        let second = try await session.lease("List", ["limit": 2, "after": last])
        #expect(second["more"] == false)
        #expect(
            second["leases"] == [
                [
                    "namespace": "lease", "model": .string(model), "lease": "c", "holder": "other", "token": 41,
                    "expires-in-ms": 900, "pinned": false,
                ]
            ]
        )
        _ = try await session.lease("List", ["namespace": "lease", "after": "b", "prefix": "c"])
        #expect(
            leases.queries.last
                == LeaseQuery(namespace: "lease", model: model, prefix: "c", after: keys[1], limit: 1_001)
        )
    }

    @Test(
        "List rejects invalid parameters",
        arguments: [
            ["limit": 0], ["limit": 10_001], ["limit": "x"], ["after": "b"], ["after": 5],
            ["after": ["namespace": "x"]],
            ["prefix": 3], ["colour": 1], ["timeout-ms": -1], ["namespace": ""],
        ] as [JSONValue]
    )
    func badList(parameters: JSONValue) async throws {
        let session = try await TestServices(leases: FakeLeases()).loggedIn()
        #expect(await failure { try await session.lease("List", parameters) }?.code == "not valid")
    }

    @Test("Wait returns whether the lease is free or still held at the deadline")
    func wait() async throws {
        let agent = try TestServices(leases: FakeLeases { $0.isFree = true })
        let session = try await agent.loggedIn()
        #expect(
            try await session.lease("Wait", self.bulk(["lease": "db"], timeout: 3_600_000))
                == ["results": [["lease": "db", "outcome": "free"]]]
        )
        agent.setLeases(FakeLeases { $0.isFree = false })
        #expect(
            try await session.lease("Wait", self.bulk(["lease": "db"], ["lease": 5], timeout: 1))
                == [
                    "results": [
                        ["lease": "db", "outcome": "held"],
                        ["error": ["message": #""lease" must be a string"#, "code": "not valid"]],
                    ]
                ]
        )
        #expect(await failure { try await session.lease("Wait", self.bulk(timeout: 3_600_001)) }?.code == "not valid")
    }

    @Test("a wait is cancelled when its connection closes")
    func waitCancelled() async throws {
        let leases = FakeLeases { $0.isFree = nil }
        let session = try await TestServices(leases: leases).loggedIn()
        async let answer = failure { try await session.lease("Wait", self.bulk(["lease": "db"], timeout: 3_600_000)) }
        _ = await leases.waits.first { _ in true }
        try await session.close()
        #expect(await answer == .cancelled)
        #expect(leases.callers.map(\.isCancelled) == [true])
    }

    // MARK: Watch and resolve

    @Test("Watch returns the changes and a cursor for the next call")
    func watch() async throws {
        let agent = try TestServices()
        let key = LeaseKey(namespace: "lease", model: agent.identity.model, name: "db")
        let leases = FakeLeases { script in
            script.watch = { query in
                WatchAnswer(
                    changes: [
                        LeaseChange(
                            kind: .claimed,
                            key: key,
                            holder: "a",
                            token: FencingToken(7),
                            cursor: WatchCursor(index: 9, offset: 1)
                        )
                    ],
                    cursor: WatchCursor(index: 9, offset: 2),
                    gap: query.after == nil
                )
            }
        }
        agent.setLeases(leases)
        let session = try await agent.loggedIn()
        let parameters: JSONValue = ["namespace": "lease", "prefix": "d", "after": "8.3", "limit": 5]
        #expect(
            try await session.lease("Watch", parameters) == [
                "changes": [
                    [
                        "kind": "claimed", "lease": "db", "namespace": "lease", "holder": "a", "token": 7,
                        "cursor": "9.1",
                    ]
                ],
                "cursor": "9.2", "gap": false,
            ]
        )
        #expect(
            leases.watched == [
                WatchQuery(
                    namespace: "lease",
                    model: agent.identity.model,
                    prefix: "d",
                    after: WatchCursor(index: 8, offset: 3),
                    limit: 5
                )
            ]
        )
        #expect(try await session.lease("Watch", [:])["gap"] == true)
    }

    @Test(
        "Watch rejects invalid parameters",
        arguments: [
            ["after": "9"], ["after": "9.x"], ["after": "-1.2"], ["after": "1.2.3"], ["after": 9], ["limit": 0],
            ["limit": 10_001], ["timeout-ms": 0], ["timeout-ms": 3_600_001], ["colour": 1],
        ] as [JSONValue]
    )
    func badWatch(parameters: JSONValue) async throws {
        let session = try await TestServices(leases: FakeLeases()).loggedIn()
        #expect(await failure { try await session.lease("Watch", parameters) }?.code == "not valid")
    }

    @Test("guarantee 3: Resolve queries the outcome of an operation and gets an operation id of its own")
    func resolve() async throws {
        let leases = FakeLeases { $0.perform = { _ in .applied(.resolved(.never), index: 1) } }
        let agent = try TestServices(leases: leases)
        let session = try await agent.loggedIn()
        let answer = try await session.lease(
            "Resolve",
            self.bulk(
                ["lease": "db", "operation-id": .string(Self.id), "not-after-ms": 9],
                ["lease": "db", "operation-id": .string(Self.id)],
                ["lease": "db", "not-after-ms": 9]
            )
        )
        let results = try #require(answer["results"]?.array)
        #expect(
            results[0] == [
                "lease": "db", "outcome": "never", "reason": "not-applied", "operation-id": .string(Self.id),
            ]
        )
        #expect(results.dropFirst().map { $0["error"]?["code"] } == ["not valid", "not valid"])
        let id = try #require(OperationID(hexadecimal: Self.id))
        let key = LeaseKey(namespace: "lease", model: agent.identity.model, name: "db")
        #expect(leases.operations.map(\.command) == [.resolve(key, id, notAfter: GlobalTime(milliseconds: 9))])
        #expect(leases.operations.first?.id != id)
        #expect(leases.operations.first?.notAfter == .zero)
    }

    @Test(
        "guarantee 3: if Resolve itself is rejected, the outcome of the operation stays unknown",
        arguments: [
            (.rejected(Rejection(.notLeader)), "not-leader"), (.rejected(Rejection(.tryAgain)), "try-again"),
            (.rejected(Rejection(.overloaded)), "overloaded"), (.applied(.refused("too many"), index: 1), "try-again"),
            (.applied(.invalid("too far ahead"), index: 1), "try-again"), (.applied(.expired, index: 1), "try-again"),
        ] as [(OperationOutcome, String)]
    )
    func rejectedResolve(response: OperationOutcome, reason: String) async throws {
        let leases = FakeLeases { $0.perform = { _ in response } }
        let session = try await TestServices(leases: leases).loggedIn()
        let answer = try await session.lease(
            "Resolve",
            self.bulk(["lease": "db", "operation-id": .string(Self.id), "not-after-ms": 9])
        )
        let result = answer["results"]?.array?.first
        #expect(result?["outcome"] == "unknown")
        #expect(result?["reason"]?.string == reason)
    }

    @Test("commands are cancelled when their connection closes")
    func abandoned() async throws {
        let leases = FakeLeases()
        let session = try await TestServices(leases: leases).loggedIn()
        _ = try await session.lease("Claim", self.bulk(self.claim()))
        #expect(leases.callers.map(\.isCancelled) == [false])
        try await session.close()
        #expect(leases.callers.map(\.isCancelled) == [true])
    }

    // MARK: Without a lease manager

    @Test("without a lease manager, a command fails at its deadline and is never applied")
    func commandWithoutLeases() async throws {
        let session = try await TestServices().loggedIn()
        let answer = try await session.lease("Claim", self.bulk(self.claim(), timeout: 1))
        #expect(answer["results"]?.array?.first?["outcome"] == "never")
        #expect(answer["results"]?.array?.first?["reason"] == "try-again")
    }

    @Test(
        "without a lease manager, a read fails at its deadline with the error try again",
        arguments: ["Check", "Wait"]
    )
    func readWithoutLeases(method: String) async throws {
        let session = try await TestServices().loggedIn()
        let rejection = await failure { try await session.lease(method, self.bulk(["lease": "db"], timeout: 1)) }
        #expect(rejection?.code == "try again")
        #expect(await failure { try await session.lease("List", ["timeout-ms": 1]) }?.code == "try again")
    }

    @Test("a call that arrives before the lease manager is available waits for it")
    func leasesComeLater() async throws {
        let agent = try TestServices()
        let session = try await agent.loggedIn()
        async let answer = session.lease("Claim", self.bulk(self.claim(), timeout: 60_000))
        agent.setLeases(FakeLeases())
        #expect(try await answer["results"]?.array?.first?["outcome"] == "applied")
    }

    @Test("an error of the lease manager is returned to the client, which can repeat the call")
    func leaseManagerError() async throws {
        let agent = try TestServices(leases: FakeLeases { $0.failure = LeaseServiceError(Rejection(.stopping)) })
        let session = try await agent.loggedIn()
        let failure = await failure { try await session.lease("Check", self.bulk(["lease": "db"], timeout: 60_000)) }
        #expect(failure?.code == "try again")
        #expect(failure?.message.contains("stopping") == true)
    }

    @Test("a wait continues when the lease manager restarts")
    func waitDuringRestart() async throws {
        let stopping = FakeLeases { $0.failure = LeaseServiceError(Rejection(.stopping)) }
        let agent = try TestServices(leases: stopping)
        let session = try await agent.loggedIn()
        async let answer = session.lease("Wait", self.bulk(["lease": "db"], timeout: 60_000))
        _ = await stopping.waits.first { _ in true }
        agent.setLeases(FakeLeases())
        #expect(try await answer["results"]?.array?.first?["outcome"] == "free")
    }

    @Test("a wait is rejected with a retry delay if too many clients wait", .timeLimit(.minutes(1)))
    func tooManyWaits() async throws {
        let rejection = Rejection(.overloaded, retryAfterMilliseconds: 5_000)
        let full = FakeLeases { $0.failure = LeaseServiceError(rejection) }
        let session = try await TestServices(leases: full).loggedIn()
        let failure = await failure { try await session.lease("Wait", self.bulk(["lease": "db"], timeout: 60_000)) }
        #expect(failure?.code == "try again")
        #expect(failure?.info?["retry-after-ms"] == 5_000)
    }

    @Test(
        "the outcome contains the time limit that the lease manager chose, so that the client can repeat the operation"
    )
    func stoppingLeaseManager() async throws {
        let leases = FakeLeases { script in
            script.perform = { _ in .unknown(Rejection(.stopping)) }
            script.notAfter = GlobalTime(milliseconds: 9)
        }
        let answer = try await TestServices(leases: leases).loggedIn().lease("Claim", self.bulk(self.claim()))
        #expect(
            answer["results"]?.array?.first == [
                "lease": "db", "outcome": "unknown", "reason": "stopping", "operation-id": .string(Self.id),
                "not-after-ms": 9,
            ]
        )
    }
}
