import HoldfastUtilities
import HoldfastWire
import NIOSSL
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("The listening socket", .timeLimit(.minutes(10)))
struct ListenerTests {
    @Test("each new connection gets the current TLS context")
    func contextOfTheMoment() async throws {
        let current = Locked(try ServerFixture.serverTLS())
        try await ServerFixture.with(tls: { current.withLock { $0 } }) { fixture in
            let old = try await fixture.client(maximum: .tlsv12)
            let strict = try ServerFixture.serverTLS(minimum: .tlsv13)
            current.withLock { $0 = strict }
            await #expect(throws: RPCConnectError.self) { _ = try await fixture.client(maximum: .tlsv12) }
            let new = try await fixture.client()
            for client in [old, new] {
                let answer = try await client.call(facade: "F", version: 1, method: "M", params: ["a": "b"])
                #expect(answer == ["a": "b"])
                await client.close()
            }
        }
    }

    @Test("a wait for the end of the listening socket returns when it is closed, and connections stay open")
    func closed() async throws {
        try await ServerFixture.with { fixture in
            let hasEnded = Locked(false)
            let end = Task {
                await fixture.server.listenerClosed()
                hasEnded.withLock { $0 = true }
            }
            let client = try await fixture.client()
            #expect(!hasEnded.withLock { $0 })
            await fixture.server.stopAccepting()
            await end.value
            // A second call of `listenerClosed` returns immediately, because the listening socket is already closed.
            await fixture.server.listenerClosed()
            _ = try await client.call(facade: "F", version: 1, method: "M")
            await client.close()
        }
    }

    @Test("waiting for the end of the listening socket can be cancelled")
    func givenUp() async throws {
        try await ServerFixture.with { fixture in
            let end = Task { await fixture.server.listenerClosed() }
            end.cancel()
            await end.value
            let client = try await fixture.client()
            await client.close()
        }
    }
}
