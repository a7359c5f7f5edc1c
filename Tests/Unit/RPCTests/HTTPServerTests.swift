import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import NIOWebSocket
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("The server with valid and invalid clients", .timeLimit(.minutes(10)))
struct HTTPServerTests {
    static func request(_ id: Int, method: String = "M", params: String = "{}") -> String {
        #"{"request-id":\#(id),"type":"F","version":1,"request":"\#(method)","params":\#(params)}"#
    }

    // MARK: Frames

    @Test("a message in many frames with a ping between them is read as one message")
    func fragments() async throws {
        try await ServerFixture.with { fixture in
            let socket = try await fixture.webSocket()
            let text = Self.request(1, params: #"{"a":"b"}"#)
            var bytes = ByteBuffer()
            for (index, byte) in text.utf8.enumerated() {
                var frame = ByteBuffer()
                let kind: WebSocketOpcode = index == 0 ? .text : .continuation
                frame.writeWebSocketFrame(kind, ByteBuffer(bytes: [byte]))
                if index < text.utf8.count - 1 {
                    frame.setInteger(UInt8(webSocketOpcode: kind), at: frame.readerIndex)
                }
                bytes.writeBuffer(&frame)
                if index == 5 { bytes.writeWebSocketFrame(.ping, ByteBuffer(string: "hello")) }
            }
            try await socket.send(bytes)
            #expect(await socket.next() == .init(opcode: .pong, text: "hello"))
            #expect(await socket.next() == .init(opcode: .text, text: #"{"request-id":1,"response":{"a":"b"}}"#))
        }
    }

    @Test("a response that is larger than one write arrives complete", arguments: [16_000, 50_000])
    func largeResponse(bytes: Int) async throws {
        try await ServerFixture.with { fixture in
            let socket = try await fixture.webSocket()
            let params = #"{"a":"\#(String(repeating: "b", count: bytes))"}"#
            try await socket.send(.text, Self.request(1, params: params))
            #expect(await socket.next()?.text == #"{"request-id":1,"response":\#(params)}"#)
            // Send a second request. Its response can be read correctly only if no bytes of the large response were
            // left over.
            try await socket.send(.text, Self.request(2))
            #expect(await socket.next()?.text == #"{"request-id":2,"response":{}}"#)
        }
    }

    @Test("a malformed message with an id is answered, and the connection stays open")
    func malformedWithID() async throws {
        try await ServerFixture.with { fixture in
            let socket = try await fixture.webSocket()
            try await socket.send(.text, Self.request(5, params: "[1,}"))
            let frame = await socket.next()
            #expect(frame?.text.hasPrefix(#"{"request-id":5,"error":"malformed JSON at byte "#) == true)
            #expect(frame?.text.contains(#""error-code":"not valid""#) == true)
            try await socket.send(.text, Self.request(6))
            #expect(await socket.next()?.text == #"{"request-id":6,"response":{}}"#)
        }
    }

    @Test("a message that cannot be answered closes the connection with a code and a reason")
    func closes() async throws {
        var limits = HTTPServerLimits()
        limits.messageBytes = 1_500
        try await ServerFixture.with(limits: limits) { fixture in
            func frame(_ kind: WebSocketOpcode, _ text: String, isMasked: Bool = true) -> ByteBuffer {
                var buffer = ByteBuffer()
                buffer.writeWebSocketFrame(kind, ByteBuffer(string: text), isMasked: isMasked)
                return buffer
            }
            var tooLong = frame(.text, String(repeating: " ", count: 900))
            tooLong.setInteger(UInt8(webSocketOpcode: .text), at: 0)
            tooLong.writeImmutableBuffer(frame(.continuation, String(repeating: " ", count: 900)))
            let cutPing = ByteBuffer(bytes: [0x09, 0x80, 0, 0, 0, 0])
            let cases: [(ByteBuffer, Int)] = [
                (frame(.text, "not json"), 1007),
                (frame(.text, #"{"request-id":1,"response":{}}"#), 1002),
                (frame(.binary, Self.request(1)), 1003),
                (frame(.text, Self.request(1), isMasked: false), 1002),
                (frame(.text, String(repeating: "x", count: 1_501)), 1009),
                (tooLong, 1009),
                (cutPing, 1002),
            ]
            for (bytes, code) in cases {
                let socket = try await fixture.webSocket()
                try await socket.send(bytes)
                let answer = await socket.next()
                #expect(answer?.closeCode == code)
                #expect(answer?.text.isEmpty == false)
            }
        }
    }

    @Test("the client's close frame is answered with the same code, and then the connection is closed")
    func closeHandshake() async throws {
        try await ServerFixture.with { fixture in
            let socket = try await fixture.webSocket()
            var close = ByteBuffer()
            close.writeWebSocketFrame(.connectionClose, ByteBuffer(integer: UInt16(1_000)))
            try await socket.send(close)
            #expect(await socket.next()?.closeCode == 1000)
            #expect(await socket.next() == nil)
        }
    }

    @Test("random bytes after the upgrade do not crash the server", arguments: 0..<4)
    func randomBytes(seed: UInt64) async throws {
        try await ServerFixture.with { fixture in
            var random = SeededGenerator(seed: seed)
            for _ in 0..<20 {
                let socket = try await fixture.webSocket()
                let bytes = (0..<200).map { _ in UInt8.random(in: 0...255, using: &random) }
                try await socket.send(ByteBuffer(bytes: bytes))
                try? await socket.channel.close().get()
            }
            let client = try await fixture.client()
            #expect(try await client.call(facade: "F", version: 1, method: "M") == [:])
        }
    }

    // MARK: Back-pressure

    @Test("the server stops reading from a connection with too many unanswered requests")
    func tooManyRequests() async throws {
        let kept = Locked<[RPCReply]>([])
        let (arrived, continuation) = AsyncStream.makeStream(of: Int.self)
        let router = ServerFixture.serving { _ in
            ClosureHandler { _, reply in
                continuation.yield(
                    kept.withLock { kept in
                        kept.append(reply)
                        return kept.count
                    }
                )
            }
        }
        var limits = HTTPServerLimits()
        limits.concurrentRequests = 8
        try await ServerFixture.with(limits: limits, router: router) { fixture in
            let client = try await fixture.client()
            let calls = (0..<100).map { _ in Task { try await client.call(facade: "F", version: 1, method: "M") } }
            var iterator = arrived.makeAsyncIterator()
            for expected in 1...8 { #expect(await iterator.next() == expected) }
            // The server has reached its limit of 8 unanswered requests. It handles each of the other 92 requests only
            // after it has responded to an earlier one.
            for expected in 9...100 {
                #expect(kept.withLock { $0.count } == expected - 1)
                kept.withLock { $0[expected - 9] }.succeed()
                #expect(await iterator.next() == expected)
            }
            for reply in kept.withLock({ $0 }) { reply.succeed() }
            for call in calls { _ = try await call.value }
        }
    }

    @Test("waits do not delay other requests, and only waits over their own limit are rejected")
    func waits() async throws {
        struct Handler: RPCHandler {
            let waits = Locked<[RPCReply]>([])

            func kind(of request: RPCRequest) -> RPCCallKind { request.method == "Wait" ? .wait : .ordinary }
            func connectionClosed() {}
            func handle(_ request: RPCRequest, reply: RPCReply) {
                if self.kind(of: request) == .wait {
                    self.waits.withLock { $0.append(reply) }
                } else {
                    reply.succeed()
                }
            }
        }
        let handler = Handler()
        var limits = HTTPServerLimits()
        (limits.concurrentRequests, limits.concurrentWaits) = (2, 5)
        try await ServerFixture.with(limits: limits, router: ServerFixture.serving { _ in handler }) { fixture in
            let client = try await fixture.client()
            for round in 1...2 {
                for _ in 0..<5 { client.begin(facade: "F", version: 1, method: "Wait") { _ in } }
                await #expect(throws: RPCFailure.self) {
                    try await client.call(facade: "F", version: 1, method: "Wait")
                }
                _ = try await client.call(facade: "F", version: 1, method: "Extend")
                #expect(handler.waits.withLock { $0.count } == 5 * round)
                for reply in handler.waits.withLock({ $0 }) { reply.succeed() }
                // Make one more call, to be sure that the `Wait` calls have ended before the next round. Its response
                // arrives after their responses.
                _ = try await client.call(facade: "F", version: 1, method: "Extend")
            }
        }
    }

    @Test("the server stops reading from a client that does not read its responses, and closes the connection later")
    func slowReader() async throws {
        let handled = Locked(0)
        let answer = JSONValue.string(String(repeating: "x", count: 100_000))
        let (closings, continuation) = AsyncStream.makeStream(of: Void.self)
        let router = ServerFixture.serving { _ in
            ClosureHandler(closed: { continuation.yield() }) { _, reply in
                handled.withLock { $0 += 1 }
                reply.succeed(["a": answer])
            }
        }
        var limits = HTTPServerLimits()
        limits.slowReaderTimeout = .milliseconds(200)
        limits.concurrentRequests = 64
        limits.closeTimeout = .milliseconds(50)
        try await ServerFixture.with(limits: limits, router: router) { fixture in
            let socket = try await fixture.webSocket()
            try await socket.channel.setOption(.autoRead, value: false).get()
            for number in 1...2_000 {
                guard (try? await socket.send(.text, Self.request(number))) != nil else { break }

            }
            var iterator = closings.makeAsyncIterator()
            let isClosed = await iterator.next() != nil
            #expect(isClosed)
            // The responses to all 2,000 requests would be 200 MB. They do not fit into the buffers of the sockets, so
            // the server must have stopped handling requests.
            #expect(handled.withLock { $0 } < 500)
            try? await socket.channel.close().get()
        }
    }

    @Test("a silent client is pinged, and disconnected if it stays silent")
    func pings() async throws {
        var limits = HTTPServerLimits()
        limits.pingInterval = .seconds(1)
        try await ServerFixture.with(limits: limits) { fixture in
            let socket = try await fixture.webSocket()
            #expect(await socket.next()?.opcode == .ping)
            #expect(await socket.next() == nil)
        }
    }

    // MARK: HTTP

    @Test("several HTTP requests are answered over one connection")
    func plain() async throws {
        try await ServerFixture.with { fixture in
            let answers = try await RawHTTP.exchange(
                port: fixture.port,
                "GET /health HTTP/1.1\r\nhost: x\r\n\r\nHEAD /health HTTP/1.1\r\nhost: x\r\n\r\n"
                    + "POST /x?y HTTP/1.1\r\nhost: x\r\ncontent-length: 3\r\nconnection: close\r\n\r\nabc"
            )
            let parts = answers.components(of: "HTTP/1.1 ")
            #expect(parts.count == 3)
            #expect(parts.first?.hasPrefix("200 OK") == true)
            #expect(parts.first?.hasSuffix("\r\n\r\nrunning\n") == true)
            #expect(parts.dropFirst().first?.hasSuffix("\r\n\r\n") == true)
            #expect(parts.last?.hasPrefix("404") == true)
        }
    }

    @Test(
        "a client that expects status 100 gets it after all earlier responses, unless its body is too large",
        arguments: [
            ("", 3, ["100", "404"]), ("GET /health HTTP/1.1\r\nhost: x\r\n\r\n", 3, ["200", "100", "404"]),
            ("", 8_192, ["100", "404"]), ("", 8_193, ["413"]),
        ]
    )
    func expectation(earlier: String, bytes: Int, statuses: [String]) async throws {
        try await ServerFixture.with { fixture in
            let answers = try await RawHTTP.exchange(
                port: fixture.port,
                earlier + "POST /x HTTP/1.1\r\nhost: x\r\nExpect: 100-Continue\r\ncontent-length: \(bytes)\r\n"
                    + "connection: close\r\n\r\n",
                body: String(repeating: "x", count: bytes)
            )
            #expect(answers.components(of: "HTTP/1.1 ").map { String($0.prefix(3)) } == statuses)
        }
    }

    @Test("a request can name a whole URL, and a client of HTTP/1.0 learns that its connection stays open")
    func olderForms() async throws {
        try await ServerFixture.with { fixture in
            let answers = try await RawHTTP.exchange(
                port: fixture.port,
                "GET /health HTTP/1.0\r\nconnection: keep-alive\r\n\r\nGET https://x:1/health HTTP/1.0\r\n\r\n"
            ).components(of: "HTTP/1.1 ")
            #expect(answers.map { $0.prefix(3) } == ["200", "200"])
            #expect(answers.map { $0.contains("connection: keep-alive") } == [true, false])
        }
    }

    /// An invalid request, with a short name for the test report.
    enum BadRequest: String, CaseIterable, Sendable {
        case notHTTP, largeHeader, longAddress, endlessAddress, largeBody, notAnUpgrade, notAGet, noKey, otherUpgrade

        var text: String {
            let long = String(repeating: "y", count: 20_000)
            return switch self {
            case .notHTTP: "nonsense\r\n\r\n"
            case .largeHeader: "GET / HTTP/1.1\r\nx: \(long)\r\n\r\n"
            case .longAddress: "GET /\(long) HTTP/1.1\r\n\r\n"
            case .endlessAddress: "GET /\(String(repeating: long, count: 10))"
            case .largeBody: "POST / HTTP/1.1\r\ncontent-length: 70000\r\n\r\n\(String(repeating: "y", count: 70_000))"
            case .notAnUpgrade: "GET /api HTTP/1.1\r\nhost: x\r\n\r\n"
            case .notAGet: "POST /api HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n"
            case .noKey: "GET /api HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n"
            case .otherUpgrade: "GET /health HTTP/1.1\r\nconnection: upgrade\r\nupgrade: h2c\r\n\r\n"
            }
        }

        var status: Int {
            switch self {
            case .notHTTP, .noKey: 400
            case .largeHeader, .longAddress, .endlessAddress: 431
            case .largeBody: 413
            case .notAnUpgrade, .notAGet: 426
            case .otherUpgrade: 200
            }
        }
    }

    @Test(
        "an invalid request is answered with the matching status, and the connection is closed",
        arguments: BadRequest.allCases
    )
    func badRequests(request: BadRequest) async throws {
        try await ServerFixture.with { fixture in
            let answer = try await RawHTTP.exchange(port: fixture.port, request.text)
            #expect(answer.prefix(12) == "HTTP/1.1 \(request.status)")
        }
    }

    @Test("a connection without a request is closed after the time limit")
    func silence() async throws {
        var limits = HTTPServerLimits()
        limits.firstRequestTimeout = .milliseconds(40)
        try await ServerFixture.with(limits: limits) { fixture in
            let answer = try? await RawHTTP.exchange(port: fixture.port, "")
            #expect(answer?.isEmpty != false)
        }
    }

    @Test("a connection without a second request is closed after the time limit")
    func silenceBetweenRequests() async throws {
        var limits = HTTPServerLimits()
        limits.keepAliveTimeout = .milliseconds(80)
        try await ServerFixture.with(limits: limits) { fixture in
            let answer = try await RawHTTP.exchange(port: fixture.port, "GET /health HTTP/1.1\r\nhost: x\r\n\r\n")
            #expect(answer.hasSuffix("running\n"))
        }
    }

    @Test("above the connection limit, clients get status 503, but other controllers can connect")
    func tooManyConnections() async throws {
        var limits = HTTPServerLimits()
        limits.connections = 2
        let echo = ServerFixture.echo()
        let router: HTTPRouter = { request in
            guard request.path == "/raft" else { return echo(request) }
            return .detach(protocolName: "raft") { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
        }
        try await ServerFixture.with(limits: limits, router: router) { fixture in
            let clients = [try await fixture.client(), try await fixture.client()]
            await #expect {
                _ = try await fixture.client()
            } throws: {
                ($0 as? RPCConnectError)?.code == .refused(.serviceUnavailable)
            }
            let peer = try await UpgradeClient.connect(
                host: "127.0.0.1",
                port: fixture.port,
                path: "/raft",
                protocolName: "raft",
                tls: try ServerFixture.clientTLS(asPeer: true),
                group: ServerFixture.group
            ) { $0.eventLoop.makeSucceededVoidFuture() }.get()
            try await peer.close()
            await clients[0].close()
            try await eventually("two connections are closed") { fixture.server.loggedInCount == 1 }
            let another = try await fixture.client()
            #expect(try await another.call(facade: "F", version: 1, method: "M") == [:])
            await clients[1].close()
        }
    }

    // MARK: Upgrades to raw bytes

    @Test("an upgraded connection transports raw bytes in both directions, and stays open when the server is closed")
    func detach() async throws {
        let detached = Locked<(any Channel)?>(nil)
        let router: HTTPRouter = { _ in
            .detach(protocolName: "raft") { channel, _ in
                detached.withLock { $0 = channel }
                return channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Echo())
                }
            }
        }
        try await ServerFixture.with(router: router) { fixture in
            let (bytes, continuation) = AsyncStream.makeStream(of: String.self)
            let channel = try await UpgradeClient.connect(
                host: "127.0.0.1",
                port: fixture.port,
                path: "/raft",
                protocolName: "raft",
                tls: try ServerFixture.clientTLS(asPeer: true),
                group: ServerFixture.group
            ) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Reader(continuation))
                }
            }.get()
            await fixture.server.close(grace: .zero)
            #expect(fixture.server.connectionCount == 0)
            try await channel.writeAndFlush(ByteBuffer(string: "still here"))
            var iterator = bytes.makeAsyncIterator()
            #expect(await iterator.next() == "still here")
            for end in [channel, try #require(detached.withLock { $0 })] {
                let left = try await end.pipeline.containsHTTP()
                #expect(!left)
            }
            try await channel.close()
            try await detached.withLock { $0 }?.closeFuture.get()
        }
    }

    @Test("an upgrade to raw bytes needs a certificate and the name of the protocol")
    func detachRefused() async throws {
        let router: HTTPRouter = { _ in
            .detach(protocolName: "raft") { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
        }
        try await ServerFixture.with(router: router) { fixture in
            func connect(asPeer: Bool, protocolName: String) async -> RPCConnectError? {
                do {
                    _ = try await UpgradeClient.connect(
                        host: "127.0.0.1",
                        port: fixture.port,
                        path: "/raft",
                        protocolName: protocolName,
                        tls: try ServerFixture.clientTLS(asPeer: asPeer),
                        group: ServerFixture.group
                    ) { $0.eventLoop.makeSucceededVoidFuture() }.get()
                    return nil
                } catch {
                    return error as? RPCConnectError
                }
            }
            #expect(await connect(asPeer: false, protocolName: "raft")?.code == .refused(.forbidden))
            #expect(await connect(asPeer: true, protocolName: "other")?.code == .refused(.upgradeRequired))
            #expect(await connect(asPeer: true, protocolName: "raft") == nil)
        }
    }

    @Test("the handler receives the client's certificate if there is one")
    func certificates() async throws {
        let seen = Recorder<Bool>()
        let router = ServerFixture.serving { info in
            seen.append(info.peerCertificate != nil)
            return ClosureHandler { $1.succeed() }
        }
        try await ServerFixture.with(router: router) { fixture in
            for asPeer in [true, false] {
                let client = try await RPCClient.connect(
                    host: "127.0.0.1",
                    port: fixture.port,
                    tls: try ServerFixture.clientTLS(asPeer: asPeer),
                    group: ServerFixture.group,
                    timeout: .seconds(60)
                )
                await client.close()
            }
            #expect(seen.values == [true, false])
        }
    }

    // MARK: Stopping

    @Test("stopping answers current requests, rejects new ones, sends close frames and then closes all connections")
    func gracefulStop() async throws {
        let (arrived, continuation) = AsyncStream.makeStream(of: RPCReply.self)
        let router = ServerFixture.serving { _ in ClosureHandler { continuation.yield($1) } }
        try await ServerFixture.with(router: router) { fixture in
            let idle = try await fixture.webSocket()
            let busy = try await fixture.webSocket()
            try await busy.send(.text, Self.request(1))
            var iterator = arrived.makeAsyncIterator()
            let reply = await iterator.next()
            async let closed: Void = fixture.server.close(grace: .seconds(60))
            let close = await idle.next()
            #expect(close?.closeCode == 1001)
            try await idle.channel.close()
            try await busy.send(.text, Self.request(2))
            let rejection = await busy.next()
            #expect(rejection?.text.contains("apiserver shutdown in progress") == true)
            reply?.succeed(["late": true])
            #expect(await busy.next()?.text == #"{"request-id":1,"response":{"late":true}}"#)
            #expect(await busy.next()?.closeCode == 1001)
            var closeReply = ByteBuffer()
            closeReply.writeWebSocketFrame(.connectionClose, ByteBuffer(integer: UInt16(1_001)))
            try await busy.send(closeReply)
            await closed
            #expect(fixture.server.connectionCount == 0)
        }
    }

    @Test("stopping waits for unanswered requests only until the time limit")
    func grace() async throws {
        let (arrived, continuation) = AsyncStream.makeStream(of: RPCReply.self)
        let router = ServerFixture.serving { _ in ClosureHandler { continuation.yield($1) } }
        try await ServerFixture.with(router: router) { fixture in
            let client = try await fixture.client()
            let call = Task { try await client.call(facade: "F", version: 1, method: "M") }
            var iterator = arrived.makeAsyncIterator()
            let reply = await iterator.next()
            await fixture.server.close(grace: .milliseconds(20))
            await #expect(throws: RPCCallError.connectionClosed) { try await call.value }
            reply?.succeed()
        }
    }

    @Test("the error for a port in use contains the port")
    func portInUse() async throws {
        try await ServerFixture.with { fixture in
            let tls = try ServerFixture.serverTLS()
            await #expect {
                _ = try await HTTPServer.bind(
                    host: "127.0.0.1",
                    port: fixture.port,
                    group: ServerFixture.group,
                    tls: { tls },
                    logger: Logger(label: "test"),
                    router: ServerFixture.echo()
                )
            } throws: {
                let error = $0 as? HTTPServerError
                return error?.code == .portInUse && error?.message.contains("\(fixture.port)") == true
            }
            await #expect {
                _ = try await HTTPServer.bind(
                    host: "192.0.2.1",
                    port: 0,
                    group: ServerFixture.group,
                    tls: { tls },
                    logger: Logger(label: "test"),
                    router: ServerFixture.echo()
                )
            } throws: {
                ($0 as? HTTPServerError)?.code == .addressUnknown
            }
        }
    }

    private final class Echo: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            context.writeAndFlush(Self.wrapOutboundOut(Self.unwrapInboundIn(data)), promise: nil)
        }
    }

    private final class Reader: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let continuation: AsyncStream<String>.Continuation

        init(_ continuation: AsyncStream<String>.Continuation) { self.continuation = continuation }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            self.continuation.yield(String(buffer: Self.unwrapInboundIn(data)))
        }
    }
}

extension ChannelPipeline {
    /// Whether the pipeline still contains handlers for HTTP.
    fileprivate func containsHTTP() async throws -> Bool {
        try await self.eventLoop.submit {
            func has<Handler: ChannelHandler>(_ type: Handler.Type) -> Bool {
                (try? self.syncOperations.handler(type: type)) != nil
            }
            return has(HTTPConnectionHandler.self) || has(UpgradeClientHandler.self) || has(HTTPResponseEncoder.self)
                || has(HTTPRequestEncoder.self) || has(ByteToMessageHandler<HTTPRequestDecoder>.self)
                || has(ByteToMessageHandler<HTTPResponseDecoder>.self)
        }.get()
    }
}
