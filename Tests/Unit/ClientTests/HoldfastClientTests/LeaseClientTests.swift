import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOPosix
import Testing

@testable import HoldfastClient

extension Duration {
    /// A timeout that is much longer than any call needs, because the result of a test must not depend on the load of
    /// the machine.
    static let long = Duration.seconds(60)
}

@Suite("The client with controllers", .timeLimit(.minutes(5)))
struct LeaseClientTests {
    private func client(_ addresses: [String], token: String = "secret") throws -> LeaseClient {
        try LeaseClient(.test(addresses, token: token))
    }

    /// Starts a controller with `leases`, creates a client for it, and passes all three to `body`.
    private func with(
        _ leases: FakeLeases = FakeLeases(),
        _ body: (LeaseClient, FakeController, FakeLeases) async throws -> Void
    ) async throws {
        let controller = try await FakeController.start { request, _ in .success(leases.answer(request)) }
        let client = try self.client([controller.address])
        try await body(client, controller, leases)
        await client.close()
        await controller.stop()
    }

    @Test("a controller that does not know private parts gets only the shown part of an instance")
    func olderController() async throws {
        try await self.with { client, controller, _ in
            let instance = PrivateInstance.random()
            _ = try await client.claim("db", holder: "a", instance: instance, for: .seconds(30), timeout: .long)
            _ = try await client.check("db", holder: "a", instance: instance, timeout: .long)
            _ = try await client.revoke("db", holder: "a", instance: instance, timeout: .long)
            let sent = controller.received.compactMap { $0.params["leases"]?.array?.first?["instance"]?.string }
            #expect(Set(sent) == [PrivateInstance.shownPart(of: instance)] && sent.count >= 3)
        }
    }

    @Test("a claim sends the fields of the protocol, and returns the holder, the token and the times")
    func claim() async throws {
        try await self.with { client, controller, _ in
            let operation = OperationID()
            let created = try #require(operation.created)
            let result = try await client.claim(
                "db",
                holder: "a",
                for: .seconds(30),
                operation: operation,
                timeout: .long
            )
            #expect(result.outcome == .applied)
            #expect(result.holder == "a")
            #expect(result.token == 1)
            #expect(result.expiresIn == .seconds(30))
            #expect(result.safeUntil == created + .milliseconds(29_450))
            let request = try #require(controller.received.first)
            #expect(request.facade == "Lease" && request.version == 1 && request.method == "Claim")
            let item: JSONValue = [
                "lease": "db", "namespace": "lease", "holder": "a", "duration-ms": 30_000,
                "operation-id": .string(operation.text),
            ]
            #expect(request.params["leases"] == [item])
            #expect(request.params["timeout-ms"]?.int.map { (1...60_000).contains($0) } == true)
        }
    }

    @Test(
        "guarantee 2: only a grant with a token and time left has a safe time, which ends before the lease",
        arguments: [
            (["outcome": "applied", "expires-in-ms": 20_000], nil),
            (["outcome": "applied", "token": 4], nil),
            (["outcome": "applied", "token": 4, "expires-in-ms": 0], nil),
            (["outcome": "never", "reason": "revoking", "token": 4, "expires-in-ms": 20_000], nil),
            (["outcome": "applied", "token": 4, "expires-in-ms": 10_000], .milliseconds(9_650)),
            (["outcome": "applied", "token": 4, "expires-in-ms": 90_000], .milliseconds(29_450)),
        ] as [(JSONValue, Duration?)]
    )
    func safeUntil(result: JSONValue, span: Duration?) async throws {
        let controller = try await FakeController.start { _, _ in .success(["results": [result]]) }
        let client = try self.client([controller.address])
        let operation = OperationID()
        let answer = try await client.claim("db", holder: "a", for: .seconds(30), operation: operation, timeout: .long)
        let created = try #require(operation.created)
        #expect(answer.safeUntil == span.map { created + $0 })
        await client.close()
        await controller.stop()
    }

    @Test("the refusal of a closed cluster is final, even after an attempt with an unknown outcome")
    func closed() async throws {
        let results = Locked<[JSONValue]>([
            ["outcome": "refused", "reason": "closed"], ["outcome": "unknown", "reason": "try-again"],
        ])
        let controller = try await FakeController.start { _, _ in
            .success(["results": [results.withLock { $0.popLast() } ?? ["outcome": "applied"]]])
        }
        let client = try self.client([controller.address])
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .refused && result.reason == "closed")
        await client.close()
        await controller.stop()
    }

    @Test("guarantee 3: all attempts of an operation have the same time limit, at every controller")
    func notAfter() async throws {
        let attempts = Locked(0)
        let answer: @Sendable (RPCRequest, () -> Void) -> Result<JSONValue, RPCFailure>? = {
            request,
            close in
            if request.method == "Resolve" {
                return .success(["results": [["outcome": "unknown", "reason": "forgotten"]]])
            }
            let attempt = attempts.withLock { attempts in
                attempts += 1
                return attempts
            }
            switch attempt {
            case 1:
                close()
                return nil
            case 2:
                return .success([
                    "results": [["outcome": "unknown", "reason": "try-again"]], "global-time-ms": 900_000,
                ])
            default:
                return .success(["results": [["outcome": "never", "reason": "expired"]], "global-time-ms": 900_000])
            }
        }
        let controllers = [
            try await FakeController.start(globalTime: 1_000_000, answer),
            try await FakeController.start(globalTime: 2_000_000, answer),
        ]
        let client = try self.client(controllers.map(\.address))
        let operation = OperationID()
        let result = try await client.claim(
            "db",
            holder: "a",
            for: .seconds(30),
            operation: operation,
            timeout: .long
        )
        // The first attempt got no response, so it may have been applied. The outcome must therefore be `unknown`,
        // although the last response was `never`.
        #expect(result.outcome == .unknown)
        func sent() -> [Int64?] {
            controllers.flatMap(\.received).filter { $0.method == "Claim" }.map {
                $0.params["leases"]?.array?.first?["not-after-ms"]?.int
            }
        }
        #expect(sent().count == 3)
        #expect(Set(sent()).count == 1)
        let chosen = try #require(sent().first ?? nil)
        let bounds: [ClosedRange<Int64>] = [1_065_000...1_125_000, 2_065_000...2_125_000]
        #expect(bounds.contains { $0.contains(chosen) })
        // A later call with the same operation id must send the same time limit, `not-after-ms`. A call with a new id
        // gets a new time limit.
        _ = try await client.claim("db", holder: "a", for: .seconds(30), operation: operation, timeout: .long)
        #expect(Set(sent()) == [chosen])
        _ = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(sent().contains { (965_000..<1_065_000).contains($0 ?? 0) })
        await client.close()
        for controller in controllers { await controller.stop() }
    }

    @Test(
        "a rejected operation gets a new time limit if an outdated controller has reported too early a time",
        arguments: ["try-again", "expired"]
    )
    func limitOfOutdatedController(reason: String) async throws {
        let (leases, limits) = (FakeLeases(), Locked<[Int64]>([]))
        let controller = try await FakeController.start { request, _ in
            guard let limit = request.params["leases"]?.array?.first?["not-after-ms"]?.int else { return nil }
            let isFirst = limits.withLock { limits in
                limits.append(limit)
                return limits.count == 1
            }
            let rejection: JSONValue = ["outcome": "never", "reason": .string(reason), "retry-after-ms": 1]
            return .success(isFirst ? ["results": [rejection], "global-time-ms": 9_000_000] : leases.answer(request))
        }
        let client = try self.client([controller.address])
        client.connector.globalTime.update(1_000)
        #expect(try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long).outcome == .applied)
        #expect(limits.withLock { $0.map { $0 > 9_000_000 } } == [false, true])
        await client.close()
        await controller.stop()
    }

    @Test("the estimate of the global time advances, and is outdated 30 s after the last value")
    func globalTime() {
        let time = GlobalTimeEstimate()
        let start = ContinuousClock.now
        #expect(time.estimate(at: start) == nil && !time.isOutdated(at: start))
        time.update(500, at: start)
        #expect(time.estimate(at: start + .seconds(2)) == 2_500)
        #expect(!time.isOutdated(at: start + .seconds(30)))
        #expect(time.isOutdated(at: start + .milliseconds(30_001)))
        time.update(.max, at: start)
        #expect(time.estimate(at: start + .seconds(2)) == .max)
        #expect(OperationID().limit(timeout: .seconds(5), now: time) == nil)
    }

    @Test("a claim of a held lease returns the holder and has no safe time")
    func held() async throws {
        try await self.with { client, _, leases in
            leases.put("db", "b")
            let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
            #expect(result.outcome == .held)
            #expect(result.holder == "b")
            #expect(result.safeUntil == nil)
        }
    }

    @Test("an invalid request throws an error, but in a bulk call the other requests are still applied")
    func badItem() async throws {
        try await self.with { client, _, _ in
            let requests = [
                ClaimRequest("x", holder: "a", for: .seconds(5)), ClaimRequest("", holder: "a", for: .seconds(5)),
            ]
            let results = try await client.claim(requests, timeout: .long)
            #expect(results.map(\.outcome) == [.applied, .never])
            #expect(results[1].error == "the name is empty")
            await #expect {
                _ = try await client.claim("", holder: "a", for: .seconds(5), timeout: .long)
            } throws: {
                ($0 as? LeaseClientError)?.code == .notValid
            }
        }
    }

    @Test("leases can be extended, revoked, checked, waited for and pinned")
    func others() async throws {
        try await self.with { client, _, leases in
            #expect(try await client.extend("db", holder: "a", for: .seconds(5), timeout: .long).reason == "not-held")
            let claimed = try await client.claim("db", holder: "a", for: .seconds(5), timeout: .long)
            #expect(try await client.extend("db", holder: "a", for: .seconds(5), timeout: .long).token == claimed.token)
            #expect(try await client.check("db", timeout: .long).holder == "a")
            #expect(try await client.wait("db", timeout: .milliseconds(10)) == false)
            #expect(try await client.revoke("db", holder: "a", timeout: .long).outcome == .applied)
            #expect(try await client.check("db", timeout: .long).holder == nil)
            #expect(try await client.wait("db") == true)
            #expect(try await client.pin("db", timeout: .long).outcome == .applied)
            #expect(leases.applied > 0)
        }
    }

    @Test("a claim is applied once if the connection is lost before the answer")
    func lostAnswer() async throws {
        let leases = FakeLeases()
        let isFirst = Locked(true)
        let answer: @Sendable (RPCRequest, () -> Void) -> Result<JSONValue, RPCFailure>? = { request, close in
            let value = leases.answer(request)
            let mustClose = isFirst.withLock { isFirst in
                defer { isFirst = false }
                return isFirst
            }
            guard mustClose else { return .success(value) }
            close()
            return nil
        }
        let controllers = [try await FakeController.start(answer), try await FakeController.start(answer)]
        let client = try self.client(controllers.map(\.address))
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .applied)
        #expect(leases.applied == 1)
        let requests = controllers.flatMap(\.received)
        #expect(requests.count == 2)
        #expect(Set(requests.compactMap { $0.params["leases"]?.array?.first?["operation-id"]?.string }).count == 1)
        await client.close()
        for controller in controllers { await controller.stop() }
    }

    @Test("an operation is repeated until the cluster has a leader that applies it")
    func election() async throws {
        let leases = FakeLeases()
        let attempts = Locked(0)
        let controller = try await FakeController.start { request, _ in
            let attempt = attempts.withLock { attempts in
                attempts += 1
                return attempts
            }
            switch attempt {
            case 1: return .failure(RPCFailure(code: "try again", message: "there is no leader"))
            case 2: return .success(["results": [["lease": "db", "outcome": "never", "reason": "try-again"]]])
            case 3: return .success(["results": [["lease": "db", "outcome": "unknown", "reason": "not-leader"]]])
            default: return .success(leases.answer(request))
            }
        }
        let client = try self.client([controller.address])
        #expect(try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long).outcome == .applied)
        #expect(leases.applied == 1)
        await client.close()
        await controller.stop()
    }

    @Test("a call moves to another controller if one answers that it is stopping or cannot reach the leader")
    func unavailableController() async throws {
        let leases = FakeLeases()
        let unavailable = [
            Result<JSONValue, RPCFailure>.failure(RPCFailure(code: "try again", message: "stopping")),
            .success(["results": [["outcome": "never", "reason": "stopping"]]]),
        ]
        for answer in unavailable {
            let first = try await FakeController.start { _, _ in answer }
            let second = try await FakeController.start { request, _ in .success(leases.answer(request)) }
            // Each client starts with a random controller, so repeat this until a client has tried `first`.
            repeat {
                let client = try self.client([first.address, second.address])
                // Record how many requests `first` has received after each call. The test does not expect a fixed
                // number, because the first call can try `first` several times if connecting to `second` is slow.
                var counts: [Int] = []
                for _ in 0..<2 {
                    let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
                    #expect(result.outcome == .applied)
                    counts.append(first.received.count)
                }
                #expect(counts[0] == counts[1], "the second call uses the controller that worked")
                await client.close()
            } while first.received.isEmpty
            await first.stop()
            await second.stop()
        }
    }

    @Test("an operation that is rejected because of an overload is not repeated, and returns a retry delay")
    func refused() async throws {
        let controller = try await FakeController.start { _, _ in
            .success([
                "results": [["lease": "db", "outcome": "refused", "reason": "overloaded", "retry-after-ms": 700]]
            ])
        }
        let client = try self.client([controller.address])
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .refused)
        #expect(result.retryAfter == .milliseconds(700))
        #expect(controller.received.count == 1)
        await client.close()
        await controller.stop()
    }

    @Test(
        "guarantee 3: a temporary rejection is an unknown outcome if an earlier call may have applied the operation",
        arguments: ["applied", "unknown", "refused"],
        [("refused", "overloaded"), ("never", "try-again")]
    )
    func rejectedRepeat(first: String, rejection: (outcome: String, reason: String)) async throws {
        let answer = Locked<JSONValue>(["outcome": .string(first)])
        let controller = try await FakeController.start { request, _ in
            .success([
                "results": [request.method == "Resolve" ? ["outcome": "unknown"] : answer.withLock { $0 }]
            ])
        }
        let client = try self.client([controller.address])
        func claim(_ id: OperationID) async throws -> String {
            while client.connector.spendRetry() {}
            return try await client.claim("db", holder: "a", for: .seconds(30), operation: id, timeout: .long).outcome
                .rawValue
        }
        let id = OperationID()
        #expect(try await claim(id) == first)
        answer.withLock { $0 = ["outcome": .string(rejection.outcome), "reason": .string(rejection.reason)] }
        #expect(try await claim(id) == (first == "refused" ? rejection.outcome : "unknown"))
        #expect(try await claim(try #require(OperationID(id.text))) == "unknown")
        answer.withLock { $0 = ["outcome": "refused", "reason": "full"] }
        #expect(try await claim(id) == "refused")
        await client.close()
        await controller.stop()
    }

    @Test("guarantee 3: an operation may have been applied if its call is cancelled after sending")
    func cancelledAfterSending() async throws {
        let (requests, received) = AsyncStream<Void>.makeStream()
        let controller = try await FakeController.start { _, _ in
            received.finish()
            return nil
        }
        let (client, id) = (try self.client([controller.address]), OperationID())
        let call = Task { try await client.claim("db", holder: "a", for: .seconds(30), operation: id, timeout: .long) }
        for await _ in requests {}
        call.cancel()
        _ = await call.result
        #expect(id.mayBeInLog.withLock { $0 })
        await client.close()
        await controller.stop()
    }

    @Test("operation ids are consecutive for at most 256 ids and one millisecond")
    func consecutiveIDs() {
        var generator = OperationIDGenerator()
        let now = ContinuousClock.now
        let run = (0..<256).map { _ in generator.next(now: now) }
        #expect(run.indices.allSatisfy { run[$0] == (run[0].high, run[0].low + UInt64($0)) })
        let later = [0, 999, 1_000].map { generator.next(now: now + .microseconds($0)).high }
        #expect(later[0] != run[0].high && later[1] == later[0] && later[2] != later[1])
    }

    @Test("the retry delay of a rejected call is read from the details of its error")
    func retryDelay() {
        let failure = RPCFailure(code: "try again", message: "full", info: ["retry-after-ms": 1_000])
        #expect(LeaseClientError(failure).retryAfter == .seconds(1))
    }

    @Test("the outcome of a claim is unknown if the connection is lost and no retry is allowed")
    func unknown() async throws {
        let controller = try await FakeController.start { _, close in
            close()
            return nil
        }
        let client = try self.client([controller.address])
        while client.connector.spendRetry() {}
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .unknown)
        #expect(result.safeUntil == nil)
        await client.close()
        await controller.stop()
    }

    @Test("a claim fails if no controller can be reached")
    func unreachable() async throws {
        // The socket reserves a port but does not listen, so connections are refused.
        let socket = try #require(BoundSocket())
        let client = try self.client(["127.0.0.1:\(socket.port)"])
        await #expect {
            _ = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .milliseconds(300))
        } throws: {
            ($0 as? LeaseClientError)?.code == .unreachable
        }
        withExtendedLifetime(socket) {}
    }

    @Test("the client connects to a controller that answers, although another one does not")
    func failover() async throws {
        let leases = FakeLeases()
        let dead = try await FakeController.start { _, _ in nil }
        let living = try await FakeController.start { request, _ in .success(leases.answer(request)) }
        let addresses = [dead.address, living.address]
        await dead.stop()
        for _ in 0..<4 {
            let client = try self.client(addresses)
            #expect(try await client.connection().address == living.address)
            await client.close()
        }
        await living.stop()
    }

    @Test("a claim with a wrong token fails immediately")
    func unauthorized() async throws {
        try await self.with { _, controller, _ in
            let client = try self.client([controller.address], token: "wrong")
            await #expect {
                _ = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
            } throws: {
                ($0 as? LeaseClientError)?.code == .unauthorized
            }
        }
    }

    @Test("a cancelled claim throws CancellationError")
    func cancelled() async throws {
        let (arrived, continuation) = AsyncStream.makeStream(of: Void.self)
        let controller = try await FakeController.start { _, _ in
            continuation.yield()
            return nil
        }
        let client = try self.client([controller.address])
        let claim = Task { try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long) }
        for await _ in arrived { break }
        claim.cancel()
        await #expect(throws: CancellationError.self) { try await claim.value }
        await client.close()
        await controller.stop()
    }

    @Test("the status of each controller is returned, and one that has stopped is not reachable")
    func statuses() async throws {
        func start(_ id: Int64, _ role: String) async throws -> FakeController {
            try await FakeController.start { _, _ in
                .success([
                    "id": .int(id), "role": .string(role), "term": 7, "commit-index": 12, "applied-index": 11,
                    "leader": ["id": 1, "address": "127.0.0.1:1"], "cluster-id": "c", "version": "0.1.0",
                    "address": "127.0.0.1:1", "can-serve": true, "caught-up": true, "stable": true,
                    "controllers": [],
                ])
            }
        }
        let controllers = [
            try await start(1, "leader"), try await start(2, "follower"), try await start(3, "follower"),
        ]
        await controllers[2].stop()
        let client = try self.client(controllers.map(\.address))
        let statuses = await client.controllerStatuses()
        #expect(statuses.map(\.isReachable) == [true, true, false])
        #expect(statuses.map(\.role) == ["leader", "follower", "unknown"])
        #expect(statuses.map(\.id) == [1, 2, nil])
        #expect(statuses[0].commitIndex == 12 && statuses[0].leaderID == 1)
        #expect(statuses[2].problem != nil)
        let leader = try await client.leader()
        #expect(leader.address == controllers[0].address)
        await leader.close()
        let second = try await client.controller("2")
        #expect(second.address == controllers[1].address)
        await second.close()
        await #expect(throws: LeaseClientError.self) { try await client.controller("9") }
        await client.close()
        for controller in controllers { await controller.stop() }
    }

    @Test("a list continues after the last lease of the previous page")
    func list() async throws {
        let controller = try await FakeController.start { request, _ in
            let isFirst = request.params["after"] == nil
            let lease: JSONValue = [
                "namespace": "n", "model": "m-1", "lease": isFirst ? "a" : "b", "holder": "h", "token": 5,
                "expires-in-ms": 1_500, "pinned": true,
            ]
            return .success(["leases": [lease], "more": .bool(isFirst)])
        }
        let client = try self.client([controller.address])
        let first = try await client.list(.init(namespace: "n", prefix: "", limit: 1))
        #expect(first.more)
        #expect(first.leases.map(\.lease) == [Lease("a", namespace: "n", model: "m-1")])
        #expect(first.leases[0].isPinned && first.leases[0].expiresIn == .milliseconds(1_500))
        let second = try await client.list(.init(namespace: "n", limit: 1, after: first.leases[0].lease))
        #expect(!second.more)
        let after: JSONValue = ["lease": "a", "namespace": "n", "model": "m-1"]
        #expect(controller.received.last?.params["after"] == after)
        await client.close()
        await controller.stop()
    }
}
