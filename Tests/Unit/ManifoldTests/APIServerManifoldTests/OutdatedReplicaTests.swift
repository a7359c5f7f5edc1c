import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Testing

@testable import HoldfastManifolds

/// A controller rejects some claims based on its own copy (replica) of the lease state. Tests these checks when that
/// copy is out of date.
@Suite(.timeLimit(.minutes(5))) struct OutdatedReplicaTests {
    /// The reasons for which a controller with an outdated copy of the lease state would refuse a claim that the
    /// current state permits.
    enum Refusal: CaseIterable {
        case timeLimit, quota, handOver, session

        var fields: JSONObject {
            switch self {
            case .timeLimit:
                [
                    "duration-ms": 30_000, "operation-id": .string(String(repeating: "a", count: 32)),
                    "not-after-ms": 900_000,
                ]
            case .quota: ["duration-ms": 30_000]
            case .handOver: ["duration-ms": 30_000, "priority": 1, "hand-over": true]
            case .session: ["instance": "s", "session": true]
            }
        }

        /// The lease that only the outdated replica still contains.
        var endedLease: (namespace: String, name: String, holder: Holder)? {
            switch self {
            case .timeLimit: nil
            case .quota: ("lease", "other", "a")
            case .handOver: ("lease", "db", "b")
            case .session: (LeaseNamespace.session, "s", Holder("b", instance: "s"))
            }
        }
    }

    private static let noLeader = FakeLeases { $0.failure = LeaseServiceError(Rejection(.tryAgain)) }

    private func services(_ refusal: Refusal) throws -> TestServices {
        var limits = APILimits()
        limits.accountLeases = 1
        let services = try TestServices(limits: limits)
        var raft = FakeRaftService.leading(globalTime: GlobalTime(milliseconds: 1_000))
        if let (namespace, name, holder) = refusal.endedLease {
            let key = LeaseKey(namespace: namespace, model: services.identity.model, name: name)
            let claim = LeaseOperation(
                id: .random(),
                notAfter: raft.globalTime,
                command: .claim(key, holder: holder, milliseconds: 30_000)
            )
            _ = raft.state.apply(LeaseBatch(clock: raft.globalTime, operations: [claim]))
        }
        services.setRaft(raft)
        return services
    }

    /// Returns the outcome of the claim, or the code of its error.
    private func claim(_ fields: JSONObject, holder: String = "a", at services: TestServices) async throws -> JSONValue?
    {
        var item = fields
        (item["lease"], item["holder"]) = ("db", .string(holder))
        let session = try await services.loggedIn(as: "user-a", .user)
        do {
            let result = try await session.lease("Claim", ["leases": [.object(item)]])["results"]?.array?.first
            return result?["outcome"] ?? result?["error"]?["code"]
        } catch { return .string(error.code) }
    }

    @Test("without a leader, the answer is try again", arguments: Refusal.allCases)
    func withoutLeader(refusal: Refusal) async throws {
        let services = try self.services(refusal)
        services.setLeases(Self.noLeader)
        #expect(try await self.claim(refusal.fields, at: services) == "try again")
    }

    @Test("the controller decides again when its replica is up to date", arguments: Refusal.allCases)
    func catchesUp(refusal: Refusal) async throws {
        let services = try self.services(refusal)
        let current = FakeRaftService.leading(globalTime: GlobalTime(milliseconds: 890_000))
        services.setLeases(FakeLeases { [set = services.setRaft] in $0.onCheck = { set(current) } })
        #expect(try await self.claim(refusal.fields, at: services) == "applied")
    }

    @Test(
        "a replica that was already up to date refuses for good",
        arguments: zip(
            Refusal.allCases,
            ["not valid", "quota limit exceeded", "unauthorized access", "unauthorized access"]
        )
    )
    func wasCurrent(refusal: Refusal, code: String) async throws {
        let services = try self.services(refusal)
        services.setLeases(FakeLeases())
        #expect(try await self.claim(refusal.fields, at: services) == .string(code))
    }

    @Test("a refusal that no log entry can change needs no leader")
    func role() async throws {
        let services = try self.services(.timeLimit)
        services.setLeases(Self.noLeader)
        #expect(try await self.claim(["duration-ms": 30_000], holder: "b", at: services) == "unauthorized access")
    }

    @Test("a call that names an unknown model gets try again without a leader")
    func models() async throws {
        let session = try await TestServices(leases: Self.noLeader, raft: FakeRaftService.leading()).loggedIn()
        let calls: [(String, Int, String, JSONValue)] = [
            ("Lease", 1, "Check", ["leases": [["lease": "db", "model": "new"]]]),
            ("Lease", 1, "List", ["after": ["lease": "db", "model": "new"]]),
            ("ModelManager", 5, "ModelInfo", ["entities": [["tag": "model-new"]]]),
        ]
        for (facade, version, method, parameters) in calls {
            #expect(await failure { try await session.call(facade, version, method, parameters) }?.code == "try again")
        }
    }

    @Test("a controller that has not caught up does not call a token wrong, and does not ask the leader")
    func unknownToken() async throws {
        var raft = FakeRaftService.leading()
        (raft.status.role, raft.status.isCaughtUp) = (.follower, false)
        let leases = FakeLeases { $0.onCheck = { Issue.record("the controller has asked the leader") } }
        let services = try TestServices(leases: leases, raft: raft)
        #expect(await failure { try await services.session().logIn("user-new", "unknown") }?.code == "try again")
        #expect(services.audited.all.contains { $0.contains("failed") })
    }

    @Test("a replica that has applied nothing reports no global time")
    func noTime() async throws {
        let services = try TestServices(raft: FakeRaftService.leading())
        #expect(try await services.session().logIn("user-admin", services.token)["global-time-ms"] == nil)
    }
}
