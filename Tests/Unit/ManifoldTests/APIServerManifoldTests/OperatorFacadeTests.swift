import HoldfastController
import HoldfastRPC
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite struct OperatorFacadeTests {
    @Test("Status works without Raft, and includes Raft's status while Raft is available")
    func status() async throws {
        let agent = try TestServices()
        let session = try await agent.loggedIn()
        let common: [(String, JSONValue)] = [
            ("cluster-id", .string(agent.identity.clusterID)), ("version", "0.1.0"), ("id", 1),
            ("address", "127.0.0.1:17070"),
        ]
        let without = try await session.call("Cluster", 1, "Status")
        for (key, value) in common { #expect(without[key] == value) }
        #expect(without["role"] == "unknown")
        #expect(without["leader"] == nil)
        agent.setRaft(FakeRaftService.leading())
        let with = try await session.call("Cluster", 1, "Status")
        for (key, value) in common { #expect(with[key] == value) }
        #expect(with["role"] == "leader")
        #expect(with["term"] == 3)
        #expect(with["commit-index"] == 12)
        #expect(with["applied-index"] == 11)
        #expect(with["leader"] == ["address": "127.0.0.1:17070", "id": 1])
        #expect(await failure { try await session.call("Cluster", 1, "Status", ["x": 1]) }?.code == "not valid")
    }

    @Test("calls to the Engine facade are forwarded to the engine, and its response is returned")
    func engine() async throws {
        let engine = FakeEngine()
        let agent = try TestServices(engine: engine)
        agent.setLeases(FakeLeases())
        agent.setRaft(FakeRaftService.leading())
        let session = try await agent.loggedIn()
        #expect(try await session.call("Engine", 1, "Report") == ["workers": []])
        for method in ["Why", "Impact", "Bounce", "Park", "Resume"] {
            _ = try await session.call("Engine", 1, method, ["name": "raft"])
        }
        _ = try await session.call("Engine", 1, "Graph", ["format": "dot"])
        _ = try await session.call("Engine", 1, "Timeline", ["window": "last", "format": "svg"])
        #expect(
            engine.calls.map(\.method) == ["Report", "Why", "Impact", "Bounce", "Park", "Resume", "Graph", "Timeline"]
        )
        #expect(await failure { try await session.call("Engine", 1, "Timeline", ["until": "x"]) }?.code == "not valid")
        #expect(engine.calls[0].parameters == "{}")
        #expect(engine.calls[1].parameters == #"{"name":"raft"}"#)
    }

    @Test("an error from the engine is returned with its code")
    func rejection() async throws {
        let engine = FakeEngine(.failure(EngineAccessError(code: "not found", message: "no manifold \"x\"")))
        let session = try await TestServices(engine: engine).loggedIn()
        #expect(
            await failure { try await session.call("Engine", 1, "Why", ["name": "x"]) }
                == RPCFailure(code: "not found", message: "no manifold \"x\"")
        )
    }

    @Test(
        "a call with an invalid worker name is rejected and not forwarded to the engine",
        arguments: [[:], ["name": ""], ["name": 4], ["name": "raft", "x": 1]] as [JSONValue]
    )
    func badNames(parameters: JSONValue) async throws {
        let engine = FakeEngine()
        let session = try await TestServices(engine: engine).loggedIn()
        #expect(await failure { try await session.call("Engine", 1, "Why", parameters) }?.code == "not valid")
        let long = JSONValue.object(["name": .string(String(repeating: "n", count: 10_240))])
        #expect(await failure { try await session.call("Engine", 1, "Park", long) }?.code == "not valid")
        #expect(engine.calls.isEmpty)
    }

    @Test("Fail is forbidden unless fault injection is enabled")
    func faults() async throws {
        let engine = FakeEngine()
        let refusing = try await TestServices(engine: engine).loggedIn()
        let rejection = await failure { try await refusing.call("Engine", 1, "Fail", ["name": "raft"]) }
        #expect(rejection?.code == "forbidden")
        #expect(rejection?.message.contains("fault-injection") == true)
        #expect(engine.calls.isEmpty)
        let agent = try TestServices(engine: engine, faultInjection: true)
        agent.setLeases(FakeLeases())
        agent.setRaft(FakeRaftService.leading())
        let allowing = try await agent.loggedIn()
        _ = try await allowing.call("Engine", 1, "Fail", ["name": "raft"])
        #expect(engine.calls == [FakeEngine.Call(method: "Fail", parameters: #"{"name":"raft"}"#)])
    }

    @Test("agents cannot call the Engine facade")
    func agents() async throws {
        let session = try await TestServices().loggedIn(as: "machine-0")
        #expect(await failure { try await session.call("Engine", 1, "Report") }?.code == "unauthorized access")
    }
}
