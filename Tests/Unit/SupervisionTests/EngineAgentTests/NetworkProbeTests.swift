import HoldfastUtilities
import NIOCore
import NIOPosix
import Testing

@testable import HoldfastWire

@Suite(.timeLimit(.minutes(2))) struct NetworkProbeTests {
    /// Answers a request with a fixed text, and closes the connection unless the text ends with `...`.
    private final class Server: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        let responses: [String]
        let requests = Locked<[String]>([])

        /// The last response answers all further requests. `PORT` in it is the server's port.
        init(_ responses: String...) { self.responses = responses }

        init(responses: [String]) { self.responses = responses }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let channel = context.channel
            let response = self.requests.withLock {
                $0.append(String(buffer: Self.unwrapInboundIn(data)))
                return self.responses[min($0.count, self.responses.count) - 1]
            }
            .replacing("PORT", with: "\(channel.localAddress?.port ?? 0)")
            channel.writeAndFlush(ByteBuffer(string: response)).whenComplete { _ in
                if !response.hasSuffix("...") { channel.close(promise: nil) }
            }
        }
    }

    /// Returns the probe's problem. `${PORT}` is the port of the server.
    private func problem(_ url: String, _ server: Server, within limit: Duration = .seconds(60)) async throws -> String?
    {
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { $0.pipeline.addHandler(server) }.bind(host: "127.0.0.1", port: 0).get()
        defer { listener.close(promise: nil) }
        let probe = try NetworkProbe(url, variables: ["PORT": "\(listener.localAddress?.port ?? 0)"])
        do { try await probe.check(within: limit) } catch { return "\(error)" }
        return nil
    }

    @Test(
        "the status decides, and a failure names its cause",
        arguments: [
            ("HTTP/1.1 200 OK\r\n\r\nfine", nil), ("HTTP/1.0 399 X\r\n\r\n", nil),
            ("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n...", nil),
            ("HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n", nil),
            ("HTTP/1.1 400 Bad\r\n\r\n", "HTTP status 400"), ("HTTP/1.1 503 swordfish\r\n\r\n", "HTTP status 503"),
            ("SSH-2.0-OpenSSH\r\n", "the answer is not a complete HTTP response"),
            ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut", "the answer is not a complete HTTP response"),
        ] as [(String, String?)]
    )
    func responses(response: String, expected: String?) async throws {
        #expect(try await self.problem("http://127.0.0.1:${PORT}", Server(response)) == expected)
    }

    @Test(
        "a probe follows a redirect within its server, and accepts any other",
        arguments: [
            ("/a/health/", "/a/health/"), ("b?c=d#e", "/a/b?c=d"), ("HTTP://127.0.0.1:PORT", "/"),
            ("https://127.0.0.1:PORT/", nil), ("http://127.0.0.1/", nil), ("//127.0.0.2:PORT/", nil),
        ] as [(String, String?)]
    )
    func redirects(location: String, target: String?) async throws {
        let server = Server("HTTP/1.1 301 Moved\r\nLocation: \(location)\r\n\r\n", "HTTP/1.1 503 Down\r\n\r\n")
        let problem = try await self.problem("http://127.0.0.1:${PORT}/a/health", server)
        let targets = server.requests.withLock { $0 }.dropFirst().map { String($0.split(separator: " ")[1]) }
        #expect(problem == target.map { _ in "HTTP status 503" } && targets == [target].compactMap(\.self))
    }

    @Test("a probe follows ten redirects", arguments: [10, 11])
    func manyRedirects(count: Int) async throws {
        let redirects = [String](repeating: "HTTP/1.1 307 Again\r\nLocation: /\r\n\r\n", count: count)
        let server = Server(responses: redirects + ["HTTP/1.1 200 OK\r\n\r\n"])
        let problem = try await self.problem("http://127.0.0.1:${PORT}", server)
        #expect(problem == (count == 10 ? nil : "it redirects more than 10 times"))
    }

    @Test("a probe does not wait for the end of a long response")
    func longResponse() async throws {
        let response = "HTTP/1.1 200 OK\r\n\r\n" + String(repeating: ".", count: NetworkProbe.mostBytes)
        #expect(try await self.problem("http://127.0.0.1:${PORT}", Server(response)) == nil)
    }

    @Test("a silent server fails an HTTP probe, but passes a TCP probe")
    func silence() async throws {
        let problem = try await self.problem(
            "http://127.0.0.1:${PORT}",
            Server("HTTP/1.1 200 OK\r\nX: ..."),
            within: .milliseconds(50)
        )
        #expect(problem?.hasPrefix("no answer within") == true)
        #expect(try await self.problem("tcp://localhost:${PORT}", Server("...")) == nil)
    }

    @Test("a refused connection is named without the address")
    func refusal() async throws {
        #expect(try await self.problem("tcp://127.0.0.2:${PORT}", Server("")) == "Connection refused")
    }

    @Test("the request has the path, the query, the host and the user of the URL")
    func request() async throws {
        let server = Server("HTTP/1.1 200 OK\r\n\r\n")
        #expect(try await self.problem("http://a:b@localhost:${PORT}/x%20y?z=1#w", server) == nil)
        let request = server.requests.withLock { $0.joined() }
        #expect(request.hasPrefix("GET /x%20y?z=1 HTTP/1.1\r\nHost: localhost:") && request.contains("Basic YTpi"))
    }

    @Test(
        "an invalid URL gets a remedy",
        arguments: [
            ("https://localhost", "curl"), ("tcp://localhost", "a port"), ("http://localhost:65536", "a port"),
            ("http://:80", "a host"), ("http://localhost:$PORT", "${NAME}"), ("http://localhost:${NO_SUCH}", "not set"),
            ("http://localhost || true", "must be a URL"),
        ]
    )
    func invalid(url: String, remedy: String) {
        let error = #expect(throws: VariableError.self) { try NetworkProbe(url, variables: [:]) }
        #expect(error?.description.contains(remedy) == true, "\(String(describing: error))")
    }
}
