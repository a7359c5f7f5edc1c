import FoundationEssentials
import Glibc
import HoldfastUtilities
import NIOCore
import NIOHTTP1
import NIOPosix

/// A probe that requests an `http://` URL, or connects to a `tcp://` one. It starts no process, and uses no proxy.
///
/// Its texts never contain the URL, which can contain the value of a secret variable.
package struct NetworkProbe: Sendable {
    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    /// How much of a response is read. Some servers log an error if their client leaves in the middle of a response.
    static let mostBytes = 64 << 10

    /// How many redirects a probe follows.
    static let mostRedirects: Int = 10

    private let host: String
    private let port: Int
    private let url: URL?
    /// Nil if the probe only connects.
    private let request: HTTPRequestHead?

    /// Whether the text of a probe is meant as a URL, and not as a command.
    package static func isURL(_ text: String) -> Bool {
        let scheme = text.prefix { $0.isASCII && $0.isLetter }
        return !scheme.isEmpty && text.dropFirst(scheme.count).hasPrefix("://")
    }

    /// Expands the variables in a URL, and parses it. The description of an error continues a sentence about the probe.
    ///
    /// - Parameter variables: what the program gets in addition to the variables of this process.
    package init(_ text: String, variables: [String: String]) throws {
        let scheme = text.prefix { $0 != ":" }.lowercased()
        guard scheme == "http" || scheme == "tcp" else {
            throw VariableError(
                #"can use only http:// and tcp:// by itself: write a command, such as 'curl -fsS --noproxy "*" URL'"#
            )
        }
        let afterDollars: [Character] = text.split(separator: "$").dropFirst().compactMap(\.first)
        guard !afterDollars.contains(where: { $0.isUppercase || $0 == "_" }) else {
            throw VariableError("does not expand $NAME without braces: write ${NAME}, or %24 for the character")
        }
        let expanded = try text.expandingVariables { name in
            variables[name] ?? getenv(name).map { String(cString: $0) }
        }
        let example = scheme == "tcp" ? "tcp://127.0.0.1:5432" : "http://127.0.0.1:8000/health"
        guard !text.contains(where: \.isWhitespace), let url = URLComponents(string: expanded),
            let host = url.encodedHost, !host.isEmpty,
            let port = url.port ?? (scheme == "http" ? 80 : nil), (1...65_535).contains(port)
        else { throw VariableError("must be a URL with a host and a port, such as \(example)") }
        (self.host, self.port, self.url) = (host.filter { $0 != "[" && $0 != "]" }, port, url.url)
        var headers: HTTPHeaders = [
            "Host": host + (url.port.map { ":\($0)" } ?? ""), "User-Agent": "holdfast-probe", "Accept": "*/*",
            "Connection": "close",
        ]
        if let user = url.user {
            headers.add(
                name: "Authorization",
                value: "Basic " + Data("\(user):\(url.password ?? "")".utf8).base64EncodedString()
            )
        }
        self.request =
            scheme == "http"
            ? HTTPRequestHead(version: .http1_1, method: .GET, uri: url.requestTarget, headers: headers) : nil
    }

    /// Checks the server once. Throws an error that names the status or the problem, or `CancellationError`.
    ///
    /// As in the kubelet, a redirect within the server is followed, and one to anywhere else is a success.
    package func check(within limit: Duration) async throws {
        let deadline: NIODeadline = .now() + TimeAmount(limit)
        var (request, url): (HTTPRequestHead?, URL?) = (self.request, self.url)
        for _ in 0...Self.mostRedirects {
            guard let location = try await self.send(request, within: limit, until: deadline) else { return }
            url = URL(string: location, relativeTo: url)?.absoluteURL
            guard let next = url.flatMap({ URLComponents(url: $0, resolvingAgainstBaseURL: true) }) else {
                throw Failure(description: "it redirects to an invalid URL")
            }
            guard next.scheme?.lowercased() == "http", next.port ?? 80 == self.port,
                url?.host()?.lowercased() == self.url?.host()?.lowercased()
            else { return }
            request?.uri = next.requestTarget
        }
        throw Failure(description: "it redirects more than \(Self.mostRedirects) times")
    }

    /// The host and the port, if the server is on a loopback address.
    package var localAddress: (host: String, port: Int)? {
        let address: SocketAddress? = try? SocketAddress(ipAddress: self.host, port: self.port)
        let isLocal: Bool =
            ["localhost", "::1", "::", "0.0.0.0"].contains(self.host.lowercased())
            || address != nil && self.host.hasPrefix("127.")
        return isLocal ? (self.host, self.port) : nil
    }

    /// Returns a problem if a local server already accepts connections. It would answer for a program that starts now.
    package func problemBeforeStart() async -> String? {
        guard self.localAddress != nil else { return nil }
        do { _ = try await self.send(nil, within: .seconds(1), until: .now() + .seconds(1)) } catch { return nil }
        return
            "the port \(self.port) of its probe is already in use: stop the program that has it, or choose another port. A command as the probe avoids this check"
    }

    /// Connects, and sends the request if there is one. Returns the `Location` of a redirect.
    private func send(_ request: HTTPRequestHead?, within limit: Duration, until deadline: NIODeadline) async throws
        -> String?
    {
        let (loop, result) = (MultiThreadedEventLoopGroup.singleton.next(), FirstResult<String?>())
        let end = loop.makePromise(of: Void.self)
        let timer = loop.scheduleTask(deadline: deadline) {
            result.complete(.failure(Failure(description: "no answer within \(limit)")))
        }
        defer {
            timer.cancel()
            end.succeed()
        }
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(TimeAmount(limit) * 2)
        let address = try? SocketAddress(ipAddress: self.host, port: self.port)
        (address.map { bootstrap.connect(to: $0) } ?? bootstrap.connect(host: self.host, port: self.port))
            .flatMapThrowing { channel in
                end.futureResult.whenComplete { _ in channel.close(promise: nil) }
                guard let request else { return _ = result.complete(.success(nil)) }
                let reader = ResponseReader { problem, location in
                    result.complete(problem.map { .failure(Failure(description: $0)) } ?? .success(location))
                }
                try channel.pipeline.syncOperations.addHandlers(
                    ByteLimit(onExcess: reader.finish),
                    HTTPRequestEncoder(),
                    ByteToMessageHandler(HTTPResponseDecoder()),
                    reader
                )
                channel.write(HTTPClientRequestPart.head(request), promise: nil)
                channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
            }.whenFailure { result.complete(.failure(Failure(description: Self.describe($0)))) }
        return try await result.valueUnlessCancelled()
    }

    fileprivate static func describe(_ error: any Error) -> String {
        if let attempts = error as? NIOConnectionError {
            return attempts.connectionErrors.last.map { Self.describe($0.error) } ?? "the name of the host is unknown"
        }
        if let error = error as? IOError { return String(cString: strerror(error.errnoCode)) }
        return error is HTTPParserError ? "the answer is not a complete HTTP response" : "the connection has failed"
    }
}

extension URLComponents {
    /// The path and the query, as the first line of a request has them.
    fileprivate var requestTarget: String {
        (self.percentEncodedPath.isEmpty ? "/" : self.percentEncodedPath)
            + (self.percentEncodedQuery.map { "?\($0)" } ?? "")
    }
}

/// Judges a response by its status.
private final class ResponseReader: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    /// Receives the problem, or nil after a success, and the target of a redirect. Only the first call counts.
    private let report: (String?, _ location: String?) -> Void
    private var problem: String? = "the server has sent no HTTP response"
    private var location: String?

    init(report: @escaping (String?, String?) -> Void) { self.report = report }

    func finish() { self.report(self.problem, self.location) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch Self.unwrapInboundIn(data) {
        case .head(let head):
            self.problem = (200...399).contains(head.status.code) ? nil : "HTTP status \(head.status.code)"
            self.location = [301, 302, 303, 307, 308].contains(head.status.code) ? head.headers["Location"].first : nil
        case .body: break
        case .end: self.finish()
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.report(NetworkProbe.describe(error), nil)
    }

    func channelInactive(context: ChannelHandlerContext) { self.finish() }
}

/// Passes on only the beginning of a response.
private final class ByteLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let onExcess: () -> Void
    private var count = 0

    init(onExcess: @escaping () -> Void) { self.onExcess = onExcess }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.count < NetworkProbe.mostBytes else { return }
        self.count += Self.unwrapInboundIn(data).readableBytes
        context.fireChannelRead(data)
        if self.count >= NetworkProbe.mostBytes { self.onExcess() }
    }
}
