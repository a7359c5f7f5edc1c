import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOHTTP1
import Testing

@testable import HoldfastClient

@Suite(.timeLimit(.minutes(2))) struct KubernetesStoreTests {
    private static let released: JSONValue = [
        "metadata": ["name": "job", "labels": ["team": "shop"], "annotations": ["note": "keep"]],
        "spec": [
            "renewTime": "2020-01-01T00:00:00.000000Z", "strategy": "OldestEmulationVersion", "leaseTransitions": 4,
            "leaseDurationSeconds": 1,
        ],
    ]

    private func record(replacing version: String?) -> LeaseRecord {
        LeaseRecord(holder: "a", instance: "a/1", token: 9, duration: .seconds(15), value: nil, version: version)
    }

    @Test("only a POST creates a Lease, and a write needs the current version of the same object")
    func versions() async throws {
        try await KubernetesStandIn.with { server, store in
            #expect(try await store.read("job") == nil)
            let first = try #require(await store.write(self.record(replacing: nil), to: "job"))
            #expect(try await store.write(self.record(replacing: nil), to: "job") == nil)
            let second = try #require(await store.write(self.record(replacing: first), to: "job"))
            #expect(try await store.write(self.record(replacing: first), to: "job") == nil)
            server.state.withLock { $0.store(nil) }
            #expect(try await store.write(self.record(replacing: second), to: "job") == nil)
            #expect(server.state.withLock { $0.methods } == ["GET", "POST", "POST", "PUT", "GET", "PUT"])
            #expect(server.state.withLock { $0.object == nil && $0.connections.count == 1 })
        }
    }

    @Test(
        "a standby takes over through its watch, also after a restart and an expired watch, and keeps the fields of others"
    )
    func takeover() async throws {
        try await KubernetesStandIn.with { server, store in
            server.state.withLock { $0.store(Self.released) }
            let (source, waits) = (LeaseSource.store(store), FirstResult<Void>())
            let first = try await source.hold(
                "job",
                slots: 1,
                as: Contender(holder: "a", for: .seconds(600)),
                waiting: nil
            ) { _ in }
            async let standby = source.hold("job", slots: 1, as: Contender(holder: "b"), waiting: nil) { _ in
                waits.complete(.success(()))
            }
            try await waits.value()
            try await eventually { server.state.withLock { $0.watches.count } >= 1 }
            await server.restart()
            try await eventually { server.state.withLock { $0.watches.count } >= 2 }
            server.state.withLock { $0.notify(["type": "ERROR", "object": ["code": 410]]) }
            try await eventually { server.state.withLock { $0.watches.count } >= 3 }
            #expect(await first.release(within: .seconds(60)))
            let second = try await standby
            let object = server.state.withLock { $0.object }
            #expect(
                second.token > first.token && object?["spec"]?["holderIdentity"] == "b"
                    && object?["spec"]?["leaseTransitions"] == 6
            )
            #expect(
                object?["metadata"]?["labels"] == ["team": "shop"]
                    && object?["metadata"]?["annotations"]?["note"] == "keep"
            )
            #expect(object?["spec"]?["strategy"] == "OldestEmulationVersion")
            await second.release()
        }
    }

    @Test("a rotated token is used at once, and only a permission that has never worked ends the wait")
    func errors() async throws {
        try await KubernetesStandIn.with { server, store in
            func failure(_ refusal: HTTPResponseStatus?) async -> LeaseClientError? {
                server.state.withLock { $0.refusal = refusal }
                do { _ = try await store.read("job") } catch { return error as? LeaseClientError }
                return nil
            }
            let forbidden = await failure(.forbidden)
            #expect(forbidden?.endsWaitForStore == true && forbidden?.message.contains("a Role with the verbs") == true)
            #expect(await failure(nil) == nil)
            #expect(await failure(.forbidden)?.endsWaitForStore == false)
            server.state.withLock { $0.message = "the namespace is being terminated" }
            #expect(await failure(.forbidden)?.message.contains("Role") == false)
            #expect(await failure(.notFound)?.endsWaitForStore == false)
            let connections = server.state.withLock { $0.connections.count }
            #expect(await failure(.tooManyRequests)?.retryAfter == .seconds(3))
            _ = await failure(.internalServerError)
            _ = await failure(nil)
            #expect(server.state.withLock { $0.connections.count } == connections + 2, "each error ends its connection")
            server.state.withLock { $0.token = "second" }
            #expect(await failure(nil)?.endsWaitForStore == false)
            try server.write("", to: "token")
            #expect(await failure(nil)?.endsWaitForStore == false)
            try server.write("second", to: "token")
            #expect(await failure(nil) == nil)
        }
    }

    @Test("each authority in the file is trusted, even if it is no root")
    func partialChain() async throws {
        let bundle = TestCertificates.foreignAuthority + "\n" + TestCertificates.intermediateAuthority
        try await KubernetesStandIn.with(authority: bundle, certificate: TestCertificates.belowIntermediate) {
            _,
            store in
            let record = try await store.read("job")
            #expect(record == nil)
        }
    }

    @Test("a server with a foreign certificate gets no token")
    func foreignServer() async throws {
        try await KubernetesStandIn.with(authority: TestCertificates.foreignAuthority) { server, store in
            let error = await #expect(throws: LeaseClientError.self) { try await store.read("job") }
            #expect(error?.message.contains("/ca.crt") == true)
            #expect(server.state.withLock { $0.methods.isEmpty })
        }
    }

    @Test("a response has a limit", arguments: [-1_000, 1])
    func largeResponse(excess: Int) async throws {
        try await KubernetesStandIn.with { server, store in
            server.state.withLock {
                $0.store(["note": .string(String(repeating: "x", count: KubernetesLeaseStore.mostBytes + excess))])
            }
            #expect((try? await store.read("job") != nil) == (excess < 0 ? true : nil))
        }
    }
}
