import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOEmbedded
import NIOHTTP1
import NIOWebSocket
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite("The limits of the server", .timeLimit(.minutes(10)))
struct LimitTests {
    /// Stores the replies to the methods `Hold` and `Scan`, and to HTTP requests. Answers all other methods
    /// immediately.
    private struct Holding: RPCHandler {
        let replies = Recorder<RPCReply>()
        let responses = Recorder<@Sendable (HTTPResponse) -> Void>()
        let delays = Recorder<Void>()

        func requestWasDelayed() { self.delays.append(()) }
        func kind(of request: RPCRequest) -> RPCCallKind { request.method == "Scan" ? .scan : .ordinary }
        func respond(to request: HTTPRequest, _ send: @escaping @Sendable (HTTPResponse) -> Void) {
            self.responses.append(send)
        }
        func connectionClosed() {}
        func handle(_ request: RPCRequest, reply: RPCReply) {
            if ["Hold", "Scan"].contains(request.method) { self.replies.append(reply) } else { reply.succeed() }
        }
    }

    private func request(_ id: Int, _ method: String = "M", bytes: Int = 0) -> String {
        let text = HTTPServerTests.request(id, method: method)
        return text + String(repeating: " ", count: max(bytes - text.utf8.count, 0))
    }

    @Test(
        "a message may have 8 KiB before the log-in, and 1 MiB after it",
        arguments: [("/anonymous", 8 << 10), ("/api", 1 << 20)]
    )
    func messageSize(path: String, limit: Int) async throws {
        try await ServerFixture.with { fixture in
            let socket = try await fixture.webSocket(path: path)
            try await socket.send(.text, self.request(1, bytes: limit))
            #expect(await socket.next()?.text == #"{"request-id":1,"response":{}}"#)
            // Send only the first 100 bytes of a frame that is too large. The server must reject the frame because of
            // the length in its header.
            var frame = ByteBuffer()
            frame.writeWebSocketFrame(.text, ByteBuffer(string: self.request(2, bytes: limit + 1)))
            try await socket.send(try #require(frame.readSlice(length: 100)))
            #expect(await socket.next()?.closeCode == 1009)
        }
    }

    @Test("before the log-in, requests are handled one at a time, and a malformed one closes the connection")
    func anonymousRequests() async throws {
        let handler = Holding()
        try await ServerFixture.with(router: ServerFixture.serving { _ in handler }) { fixture in
            let socket = try await fixture.webSocket(path: "/anonymous")
            var frames = ByteBuffer()
            for text in [self.request(1, "Hold"), self.request(2), #"{"request-id":3,"#] {
                frames.writeWebSocketFrame(.text, ByteBuffer(string: text))
            }
            try await socket.send(frames)
            try await eventually { handler.replies.values.first }.succeed()
            for id in 1...3 { #expect(await socket.next()?.text.hasPrefix(#"{"request-id":\#(id),"#) == true) }
            #expect(await socket.next()?.closeCode == 1008)
        }
    }

    @Test("the oldest connection without a log-in is closed for a new one, but no client that has logged in")
    func anonymousConnections() async throws {
        var limits = HTTPServerLimits()
        limits.anonymousConnections = 2
        try await ServerFixture.with(limits: limits) { fixture in
            var sockets: [RawWebSocket] = []
            for path in ["/api", "/anonymous", "/anonymous", "/anonymous"] {
                sockets.append(try await fixture.webSocket(path: path))
            }
            #expect(await sockets.remove(at: 1).next() == nil)
            for socket in sockets {
                try await socket.send(.text, self.request(1))
                #expect(await socket.next()?.opcode == .text)
            }
        }
    }

    @Test("an address with too many connections loses its oldest ones, and other addresses lose none")
    func addresses() {
        var limits = HTTPServerLimits()
        (limits.anonymousConnections, limits.anonymousConnectionsPerAddress) = (5, 2)
        let (clients, closed) = (AnonymousClients(limits: limits), Recorder<UInt64>())
        for (id, address) in zip(UInt64(1)..., ["192.0.2.1", "192.0.2.1"] + (1...4).map { "2001:db8::\($0)" }) {
            _ = clients.add(id, from: address, loggedIn: 0) { closed.append(id) }
        }
        #expect(closed.values == [3])
        #expect(clients.closeExcess(now: .uptimeNanoseconds(0)) == [])
        #expect(clients.closeExcess(now: .now() + .seconds(3)) == ["2001:db8::/64"])
        #expect(closed.values == [3, 4])
    }

    @Test("handshakes that have begun outlast silent connections, but cannot keep new ones out")
    func begunHandshakes() {
        var limits = HTTPServerLimits()
        (limits.anonymousConnections, limits.anonymousConnectionsPerAddress) = (6, 1)
        let (clients, closed, address) = (AnonymousClients(limits: limits), Recorder<UInt64>(), "192.0.2.1")
        func add(_ id: UInt64) { _ = clients.add(id, from: address, loggedIn: 0) { closed.append(id) } }
        for id in UInt64(1)...6 { add(id) }
        for id in UInt64(1)...4 { clients.beginHandshake(id, from: address) }
        add(7)
        #expect(closed.values == [5])
        _ = clients.closeExcess(now: .now() + .seconds(3))
        #expect(closed.values == [5, 6])
        clients.beginHandshake(6, from: address)
        add(8)
        #expect(closed.values == [5, 6, 1])
    }

    /// Returns the server's channel for a client that has logged in.
    private func session(_ handler: any RPCHandler, limits: HTTPServerLimits = .init()) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel()
        try HTTPServer.serve(channel, limits: limits, logger: Logger(label: "test")) { _ in
            .rpc { connection in
                connection.logIn(nil)
                return handler
            }
        }
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: a"
        try channel.writeInbound(ByteBuffer(string: "GET /api HTTP/1.1\r\n\(upgrade)\r\n\r\n"))
        channel.embeddedEventLoop.run()
        return channel
    }

    @Test("the calls of a departed client end at once, but its socket waits for a turn")
    func deferredClose() throws {
        let closings = Recorder<Void>()
        let channel = try self.session(ClosureHandler(closed: { closings.append(()) }) { $1.succeed() })
        #expect(channel.allowRemoteHalfClosure)
        channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        #expect(channel.isActive && closings.values.count == 1)
        channel.embeddedEventLoop.run()
        #expect(!channel.isActive && closings.values.count == 1)
    }

    @Test("a request counts as delayed only if it has waited behind others for more than a second")
    func delayedRequests() throws {
        let handler = Holding()
        var limits = HTTPServerLimits()
        limits.concurrentRequests = 1
        let channel = try self.session(handler, limits: limits)
        for (methods, delays) in [(["M", "M"], 0), (["Hold", "M"], 1), (["M"], 1)] {
            var bytes = ByteBuffer()
            for method in methods { bytes.writeWebSocketFrame(.text, ByteBuffer(string: self.request(1, method))) }
            try channel.writeInbound(bytes)
            channel.embeddedEventLoop.advanceTime(by: .seconds(2))
            handler.replies.values.first?.succeed()
            channel.embeddedEventLoop.advanceTime(by: .seconds(2))
            #expect(handler.delays.values.count == delays)
        }
        _ = try channel.finish()
    }

    @Test("a client without a log-in waits if its address has used up its budget")
    func addressBudget() {
        let clients = AnonymousClients(limits: HTTPServerLimits())
        let budgets = ["192.0.2.1", "192.0.2.1", "192.0.2.2"].map { clients.add(0, from: $0, loggedIn: 0) {} }
        #expect(budgets[0][0].charge(2 * HTTPServerLimits().anonymousBytesPerSecond) == .zero)
        #expect(budgets[1][0].charge(1 << 30) > .zero)
        #expect(budgets[2].map { $0.charge(ClientBudget.connectionBytes) } == [.zero, .zero])
    }

    @Test("the budgets of a group share its rate equally, and get their own rate again when the others are idle")
    func group() {
        let group = BudgetGroup()
        let budgets = (0..<10).map { _ in ClientBudget(bytesPerSecond: 1_000, group: group) }
        for budget in budgets { #expect(budget.charge(100, now: .zero) == .zero) }
        // All ten budgets are active and share the group's rate. So each now allows 100 instead of 1,000 bytes per
        // second.
        let delay = budgets[0].charge(1_000, now: .zero)
        #expect(budgets[0].charge(1_000, now: .zero) - delay == .seconds(10))
        #expect(budgets[1].charge(100, now: .zero) == .zero)
        #expect(budgets[0].charge(3_000, now: .zero + .seconds(60)) == .seconds(1))
    }

    @Test("a connection with much unfinished data is closed if its account uses too much memory")
    func memory() async throws {
        let account = ConnectionGroup(id: 1, memoryBytes: 100_000)
        try await ServerFixture.with(router: ServerFixture.serving(account: account) { _ in Holding() }) { fixture in
            let (small, large) = (try await fixture.webSocket(), try await fixture.webSocket())
            var frame = ByteBuffer()
            frame.writeWebSocketFrame(.text, ByteBuffer(string: self.request(1, bytes: 200_000)))
            let headerBytes = frame.readableBytes - 200_000
            try? await large.send(try #require(frame.readSlice(length: headerBytes + 100_001)))
            #expect(await large.next() == nil)
            try await small.send(.text, self.request(1))
            #expect(await small.next()?.opcode == .text)
        }
    }

    @Test("the scans of a connection run one at a time, and do not delay its other requests")
    func scans() async throws {
        let handler = Holding()
        try await ServerFixture.with(router: ServerFixture.serving { _ in handler }) { fixture in
            let client = try await fixture.client()
            for _ in 1...3 { client.begin(facade: "F", version: 1, method: "Scan") { _ in } }
            for count in 1...3 {
                try await eventually { handler.replies.values.count >= count }
                _ = try await client.call(facade: "F", version: 1, method: "Extend")
                #expect(handler.replies.values.count == count)
                handler.replies.values.last?.succeed()
            }
        }
    }

    @Test("pipelined HTTP requests are handled one at a time, and at most 32 wait")
    func pipelining() async throws {
        let handler = Holding()
        try await ServerFixture.with(router: ServerFixture.serving { _ in handler }) { fixture in
            async let answers = RawHTTP.exchange(
                port: fixture.port,
                String(repeating: "GET /call HTTP/1.1\r\n\r\n", count: 40)
            )
            for count in 1...33 {
                try await eventually { handler.responses.values.count >= count }
                #expect(handler.responses.values.count == count)
                handler.responses.values.last?(HTTPResponse(.ok, "done"))
            }
            #expect(try await answers.components(of: "HTTP/1.1 200").count == 33)
        }
    }

    @Test("pipelined HTTP requests far beyond the limit are not parsed")
    func excessRequests() throws {
        final class Counter: ChannelInboundHandler {
            typealias InboundIn = HTTPServerRequestPart
            var requests = 0

            func channelRead(context: ChannelHandlerContext, data: NIOAny) {
                if case .end = Self.unwrapInboundIn(data) { self.requests += 1 }
                context.fireChannelRead(data)
            }
        }
        let (channel, counter) = (EmbeddedChannel(), Counter())
        try HTTPServer.serve(channel, limits: HTTPServerLimits(), logger: Logger(label: "test")) { _ in
            .http { _ in Holding() }
        }
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(counter, position: .before(pipeline.handler(type: HTTPConnectionHandler.self)))
        try channel.writeInbound(ByteBuffer(string: String(repeating: "GET /call HTTP/1.1\r\n\r\n", count: 600)))
        #expect((33..<100).contains(counter.requests))
        _ = try channel.finish()
    }

    @Test("a WebSocket message that directly follows the upgrade request is received completely")
    func earlyMessage() throws {
        let (channel, handler) = (EmbeddedChannel(), Holding())
        try HTTPServer.serve(channel, limits: HTTPServerLimits(), logger: Logger(label: "test")) { _ in
            .rpc { _ in handler }
        }
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        var bytes = ByteBuffer(string: "GET /api HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n")
        bytes.writeString("sec-websocket-version: 13\r\nsec-websocket-key: a\r\n\r\n")
        bytes.writeWebSocketFrame(.text, ByteBuffer(string: self.request(1, "Hold", bytes: 5_000)))
        try channel.writeInbound(bytes)
        channel.embeddedEventLoop.run()
        #expect(handler.replies.values.count == 1)
        handler.replies.values.first?.succeed()
        _ = try channel.finish()
    }

    @Test("an HTTP body may have 8 KiB", arguments: [(8 << 10, 200), (8 << 10 + 1, 413)])
    func body(bytes: Int, status: Int) async throws {
        try await ServerFixture.with { fixture in
            let head = "POST /health HTTP/1.1\r\nconnection: close\r\ncontent-length: \(bytes)\r\n\r\n"
            let answer = try await RawHTTP.exchange(port: fixture.port, head + String(repeating: "x", count: bytes))
            #expect(answer.hasPrefix("HTTP/1.1 \(status)"))
        }
    }

    @Test("the headers of an HTTP request may have about 8 KiB", arguments: [(8_000, 200), (8 << 10 + 1, 431)])
    func headers(bytes: Int, status: Int) async throws {
        try await ServerFixture.with { fixture in
            let request =
                "GET /health HTTP/1.1\r\nconnection: close\r\nx: \(String(repeating: "x", count: bytes))\r\n\r\n"
            let answer = try await RawHTTP.exchange(port: fixture.port, request)
            #expect(answer.hasPrefix("HTTP/1.1 \(status)"))
        }
    }

    @Test("only clients that do not log in use up the budget of their address")
    func refund() {
        let budget = ClientBudget(bytesPerSecond: ClientBudget.connectionBytes)
        for _ in 0..<100 {
            #expect(budget.charge(ClientBudget.connectionBytes, now: .zero) == .zero)
            budget.refundLogin()
        }
        #expect(budget.charge(3 * ClientBudget.connectionBytes, now: .zero) > .zero)
    }
}
