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

    private let host: String
    private let port: Int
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
        guard !text.contains(/\$[A-Z_]/) else {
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
        (self.host, self.port) = (host.filter { $0 != "[" && $0 != "]" }, port)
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
        let target =
            (url.percentEncodedPath.isEmpty ? "/" : url.percentEncodedPath)
            + (url.percentEncodedQuery.map { "?\($0)" } ?? "")
        self.request =
            scheme == "http" ? HTTPRequestHead(version: .http1_1, method: .GET, uri: target, headers: headers) : nil
    }

    /// Checks the server once. Throws an error that names the status or the problem, or `CancellationError`.
    package func check(within limit: Duration) async throws {
        let (loop, result) = (MultiThreadedEventLoopGroup.singleton.next(), FirstResult<Void>())
        let end = loop.makePromise(of: Void.self)
        let timer = loop.scheduleTask(in: TimeAmount(limit)) {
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
                guard let request = self.request else { return _ = result.complete(.success(())) }
                let reader = ResponseReader {
                    result.complete($0.map { .failure(Failure(description: $0)) } ?? .success(()))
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
        try await result.valueUnlessCancelled()
    }

    fileprivate static func describe(_ error: any Error) -> String {
        if let attempts = error as? NIOConnectionError {
            return attempts.connectionErrors.last.map { Self.describe($0.error) } ?? "the name of the host is unknown"
        }
        if let error = error as? IOError { return String(cString: strerror(error.errnoCode)) }
        return error is HTTPParserError ? "the answer is not a complete HTTP response" : "the connection has failed"
    }
}

/// Judges a response by its status.
private final class ResponseReader: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    /// Receives the problem, or nil after a success. Only the first call counts.
    private let report: (String?) -> Void
    private var problem: String? = "the server has sent no HTTP response"

    init(report: @escaping (String?) -> Void) { self.report = report }

    func finish() { self.report(self.problem) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch Self.unwrapInboundIn(data) {
        case .head(let head):
            self.problem = (200...399).contains(head.status.code) ? nil : "HTTP status \(head.status.code)"
        case .body: break
        case .end: self.finish()
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { self.report(NetworkProbe.describe(error)) }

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
