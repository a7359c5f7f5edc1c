import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Testing

@testable import HoldfastClient

@Suite("Watching and resolving", .timeLimit(.minutes(5)))
struct WatchingTests {
    private struct Enough: Error {}

    private static func change(_ lease: String, _ token: Int64) -> JSONValue {
        [
            "kind": "claimed", "lease": .string(lease), "namespace": "lease", "holder": "a", "token": .int(token),
            "cursor": "1.1",
        ]
    }

    @Test("a watch continues after the last change in spite of failures, and reports gaps")
    func watch() async throws {
        let asked = Locked<[String?]>([])
        let waits = Locked<[Int64?]>([])
        let controller = try await FakeController.start { request, _ in
            waits.withLock { $0.append(request.params["timeout-ms"]?.int) }
            let count = asked.withLock { asked in
                asked.append(request.params["after"]?.string)
                return asked.count
            }
            switch count {
            case 1: return .success(["changes": [], "cursor": "1.0", "gap": false])
            case 2: return .failure(RPCFailure(code: "try again", message: "try again"))
            case 3:
                return .success(["changes": [Self.change("a", 1), Self.change("b", 2)], "cursor": "2.2", "gap": false])
            default: return .success(["changes": [], "cursor": "9.0", "gap": true])
            }
        }
        let client = try LeaseClient(.test([controller.address]))
        var seen: [LeaseChanges] = []
        await #expect(throws: Enough.self) {
            try await client.watch { answer in
                seen.append(answer)
                if answer.hasGap { throw Enough() }
            }
        }
        #expect(asked.withLock { $0 } == [nil, "1.0", "1.0", "2.2"])
        #expect(waits.withLock { $0 } == [1, 5_000, 5_000, 5_000])
        #expect(seen.map { $0.changes.map(\.lease.name) } == [["a", "b"], []])
        #expect(seen.map(\.hasGap) == [false, true])
        #expect(seen.first?.changes.first?.token == 1)
        await client.close()
        await controller.stop()
    }

    @Test("guarantee 3: the client finds out what happened to an operation with an unknown outcome")
    func resolves() async throws {
        let methods = Locked<[String]>([])
        let controller = try await FakeController.start(globalTime: 1_000) { request, _ in
            methods.withLock { $0.append(request.method) }
            guard request.method == "Resolve" else {
                return .success(["results": [["lease": "db", "outcome": "unknown", "reason": "expired"]]])
            }
            let item = request.params["leases"]?.array?.first
            guard item?["operation-id"] != nil, item?["not-after-ms"]?.int ?? 0 > 1_000 else {
                return .failure(RPCFailure(code: "not valid", message: "invalid query"))
            }
            return .success(["results": [["lease": "db", "outcome": "never", "reason": "not-applied"]]])
        }
        let client = try LeaseClient(.test([controller.address]))
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .never)
        #expect(result.reason == "not-applied")
        #expect(methods.withLock { $0 } == ["Claim", "Resolve"])
        await client.close()
        await controller.stop()
    }

    @Test("guarantee 3: the client asks again if its query for the outcome is rejected")
    func resolvesAfterRejection() async throws {
        let queries = Locked(0)
        let controller = try await FakeController.start(globalTime: 1_000) { request, _ in
            guard request.method == "Resolve" else {
                return .success(["results": [["lease": "db", "outcome": "unknown", "reason": "expired"]]])
            }
            let query = queries.withLock { queries in
                queries += 1
                return queries
            }
            return query == 1
                ? .success(["results": [["lease": "db", "outcome": "unknown", "reason": "not-leader"]]])
                : .success(["results": [["lease": "db", "outcome": "applied", "token": 4, "expires-in-ms": 5_000]]])
        }
        let client = try LeaseClient(.test([controller.address]))
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .applied)
        #expect(queries.withLock { $0 } == 2)
        await client.close()
        await controller.stop()
    }

    @Test("a claim that exceeds a limit of the cluster is refused, and names the limit")
    func refusedAtLimit() async throws {
        let controller = try await FakeController.start(globalTime: 1_000) { _, _ in
            .success(["results": [["lease": "db", "outcome": "refused", "reason": "full", "message": "too many"]]])
        }
        let client = try LeaseClient(.test([controller.address]))
        let result = try await client.claim("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .refused)
        #expect(result.error == "too many")
        await client.close()
        await controller.stop()
    }

    @Test(
        "guarantee 2: an extension of a lease that is being revoked is not a grant, even if its outcome was unknown at first"
    )
    func resolvedRevoke() async throws {
        let controller = try await FakeController.start(globalTime: 1_000) { request, _ in
            request.method == "Resolve"
                ? .success([
                    "results": [["lease": "db", "outcome": "applied", "reason": "revoking", "expires-in-ms": 5]]
                ])
                : .success(["results": [["lease": "db", "outcome": "unknown", "reason": "expired"]]])
        }
        let client = try LeaseClient(.test([controller.address]))
        let result = try await client.extend("db", holder: "a", for: .seconds(30), timeout: .long)
        #expect(result.outcome == .never)
        #expect(result.safeUntil == nil)
        await client.close()
        await controller.stop()
    }

    @Test("the budget allows one retry for ten calls and one per second, with a reserve of 20")
    func budget() {
        var budget = RetryBudget()
        let start = Duration.seconds(100)
        let first = (0..<30).count { _ in budget.spend(now: start) }
        #expect(first == 20)
        for _ in 0..<11 { budget.addCall() }
        let later = [0, 0, 1, 1].map { budget.spend(now: start + .seconds($0)) }
        #expect(later == [true, false, true, false])
    }

    @Test("a longer grant extends the safe time")
    func longerGrant() throws {
        let operation = OperationID()
        let created = try #require(operation.created)
        var result = LeaseResult("db", .applied, operation: operation)
        result.token = 1
        result.expiresIn = .seconds(20)
        result.setSafeUntil(requested: .seconds(10))
        #expect(result.safeUntil == created + .milliseconds(9_650))
        result.renewAfter = .seconds(10)
        result.setSafeUntil(requested: .seconds(10))
        let safeUntil = try #require(result.safeUntil)
        #expect(safeUntil == created + .milliseconds(19_550))
    }
}
