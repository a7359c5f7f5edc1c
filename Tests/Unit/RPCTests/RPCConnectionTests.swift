import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import NIOWebSocket
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("Calls over a real connection", .timeLimit(.minutes(10)))
struct RPCConnectionTests {
    @Test("a thousand simultaneous calls each get their own response")
    func pipelined() async throws {
        let router = ServerFixture.serving { _ in ClosureHandler { $1.succeed($0.params) } }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            try await withThrowingTaskGroup(of: (Int64, JSONValue).self) { group in
                for number in 0..<1_000 as Range<Int64> {
                    group.addTask {
                        (
                            number,
                            try await client.call(facade: "F", version: 1, method: "M", params: ["n": .int(number)])
                        )
                    }
                }
                for try await (number, answer) in group { #expect(answer["n"] == .int(number)) }
            }
            await client.close()
            #expect(!client.isOpen)
        }
    }

    @Test("the client receives a failure with its code, message and details")
    func failure() async throws {
        let failure = RPCFailure(code: "not leader", message: "ask 2", info: ["server-id": "2"])
        let router = ServerFixture.serving { _ in ClosureHandler { $1.fail(failure) } }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            await #expect(throws: failure) { try await client.call(facade: "F", version: 1, method: "M") }
        }
    }

    @Test("responses can be sent in any order and from any thread")
    func overtaking() async throws {
        let first = Locked<RPCReply?>(nil)
        let router = ServerFixture.serving { _ in
            ClosureHandler { request, reply in
                if request.method == "Slow" {
                    first.withLock { $0 = reply }
                } else {
                    reply.succeed(["fast": true])
                }
            }
        }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            async let slow = client.call(facade: "F", version: 1, method: "Slow")
            // Call `Fast` until the server has received the call of `Slow`. Only then, respond to `Slow`.
            while first.withLock({ $0 }) == nil {
                #expect(try await client.call(facade: "F", version: 1, method: "Fast") == ["fast": true])
            }
            first.withLock { $0 }?.succeed(["slow": true])
            #expect(try await slow == ["slow": true])
        }
    }

    @Test("a call without a response fails after its time limit, and the connection stays open")
    func timeout() async throws {
        let kept = Recorder<RPCReply>()
        let router = ServerFixture.serving { _ in
            ClosureHandler { $0.method == "Never" ? kept.append($1) : $1.succeed() }
        }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            await #expect(throws: RPCCallError(.timedOut, "no answer in time")) {
                try await client.call(facade: "F", version: 1, method: "Never", timeout: .milliseconds(30))
            }
            // Now the server responds to the call that has already failed. The client ignores this response.
            for reply in kept.values { reply.succeed() }
            #expect(try await client.call(facade: "F", version: 1, method: "Now") == [:])
        }
    }

    @Test("a cancelled call ends immediately")
    func cancellation() async throws {
        let (arrived, continuation) = AsyncStream.makeStream(of: RPCReply.self)
        let router = ServerFixture.serving { _ in ClosureHandler { continuation.yield($1) } }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            let call = Task { try await client.call(facade: "F", version: 1, method: "M", timeout: .seconds(3_600)) }
            var iterator = arrived.makeAsyncIterator()
            let reply = await iterator.next()
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            reply?.succeed()
        }
    }

    @Test("a lost connection fails all current and later calls")
    func connectionLost() async throws {
        let (arrived, continuation) = AsyncStream.makeStream(of: RPCReply.self)
        let router = ServerFixture.serving { info in
            ClosureHandler { request, reply in
                continuation.yield(reply)
                if request.method == "Last" { info.close("enough") }
            }
        }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            let calls = (0..<10).map { number in
                Task { try await client.call(facade: "F", version: 1, method: number == 9 ? "Last" : "M") }
            }
            for call in calls { await #expect(throws: RPCCallError.connectionClosed) { try await call.value } }
            await #expect(throws: RPCCallError.connectionClosed) {
                try await client.call(facade: "F", version: 1, method: "M")
            }
            _ = arrived
        }
    }

    @Test("the handler is notified once when its connection is closed")
    func connectionClosed() async throws {
        let (closings, continuation) = AsyncStream.makeStream(of: Void.self)
        let router = ServerFixture.serving { _ in ClosureHandler(closed: { continuation.yield() }) { $1.succeed() } }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            await client.close()
            var iterator = closings.makeAsyncIterator()
            let isClosed = await iterator.next() != nil
            #expect(isClosed)
        }
    }

    @Test(
        "the server ends the calls and closes the socket of a client that has closed its end",
        arguments: [true, false]
    )
    func halfClosed(endsTLS: Bool) async throws {
        let (closings, continuation) = AsyncStream.makeStream(of: Void.self)
        let router = ServerFixture.serving { _ in ClosureHandler(closed: { continuation.finish() }) { $1.succeed() } }
        try await ServerFixture.with(router: router) { fixture in
            let channel = try await fixture.webSocket().channel
            try await channel.eventLoop.submit {
                guard !endsTLS else { return channel.close(mode: .output, promise: nil) }
                try channel.pipeline.syncOperations.context(handlerType: NIOSSLClientHandler.self)
                    .close(mode: .output, promise: nil)
            }.get()
            for await _ in closings {}
            try await channel.closeFuture.get()
        }
    }

    @Test("a server that closes the connection during the TLS handshake is not called untrusted")
    func closedDuringHandshake() async throws {
        let server = try await ServerBootstrap(group: ServerFixture.group)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(ClosingHandler())
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        await #expect {
            _ = try await RPCClient.connect(
                host: "127.0.0.1",
                port: server.localAddress?.port ?? 0,
                tls: try ServerFixture.clientTLS(),
                group: ServerFixture.group,
                timeout: .seconds(60)
            )
        } throws: {
            ($0 as? RPCConnectError)?.code == .protocolViolation
        }
        try await server.close()
    }

    @Test("a connection that is lost after the TLS handshake is not called untrusted")
    func lostAfterHandshake() {
        let error = RPCConnectError(connecting: "db:1", cause: NIOSSLError.uncleanShutdown)
        #expect(error.code == .protocolViolation)
    }

    @Test("only a server with a certificate of our authority is trusted")
    func trust() async throws {
        try await ServerFixture.with { fixture in
            let foreign = try ServerFixture.clientTLS(authority: TestCertificates.foreignAuthority)
            await #expect {
                _ = try await RPCClient.connect(
                    host: "127.0.0.1",
                    port: fixture.port,
                    tls: foreign,
                    group: ServerFixture.group,
                    timeout: .seconds(60)
                )
            } throws: {
                ($0 as? RPCConnectError)?.code == .notTrusted
            }
            // The certificate also contains the server's IP address. So a client can connect without a `serverName`.
            let client = try await RPCClient.connect(
                host: "127.0.0.1",
                port: fixture.port,
                tls: try ServerFixture.clientTLS(),
                serverName: nil,
                group: ServerFixture.group,
                timeout: .seconds(60)
            )
            await client.close()
        }
    }

    @Test("a closed port, a silent server, a wrong path and a cancellation cause different errors")
    func refusals() async throws {
        try await ServerFixture.with { fixture in
            await #expect {
                _ = try await RPCClient.connect(
                    host: "127.0.0.1",
                    port: fixture.port,
                    path: "/nowhere",
                    tls: try ServerFixture.clientTLS(),
                    group: ServerFixture.group,
                    timeout: .seconds(60)
                )
            } throws: {
                ($0 as? RPCConnectError)?.code == .refused(.notFound)
            }
            let port = fixture.port
            await fixture.server.close(grace: .zero)
            await #expect {
                _ = try await RPCClient.connect(
                    host: "127.0.0.1",
                    port: port,
                    tls: try ServerFixture.clientTLS(),
                    group: ServerFixture.group,
                    timeout: .seconds(60)
                )
            } throws: {
                ($0 as? RPCConnectError)?.code == .unreachable
            }
        }
        let silent = try await SilentListener.start()
        await #expect {
            _ = try await RPCClient.connect(
                host: "127.0.0.1",
                port: silent.port,
                tls: try ServerFixture.clientTLS(),
                group: ServerFixture.group,
                timeout: .milliseconds(50)
            )
        } throws: {
            ($0 as? RPCConnectError)?.code == .timedOut
        }
        let attempt = Task {
            try await RPCClient.connect(
                host: "127.0.0.1",
                port: silent.port,
                tls: try ServerFixture.clientTLS(),
                group: ServerFixture.group,
                timeout: .seconds(3_600)
            )
        }
        attempt.cancel()
        await #expect {
            _ = try await attempt.value
        } throws: {
            ($0 as? RPCConnectError)?.code == .cancelled
        }
        await silent.stop()
    }
}

/// Closes the connection when the first bytes arrive.
private final class ClosingHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { context.close(promise: nil) }
}
