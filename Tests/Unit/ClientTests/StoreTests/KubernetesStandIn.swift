import Foundation
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

@testable import HoldfastClient

/// An API server on loopback that has one Lease, `job`. `Tests/Programs/Faults/kubernetes` tests a real one.
final class KubernetesStandIn: Sendable {
    struct State {
        var object: JSONValue?
        var token = "first"
        /// The answer to all requests, if it is set.
        var refusal: HTTPResponseStatus?
        var message = "User \"pod\" cannot get resource \"leases\""
        var methods: [String] = []
        var connections: [any Channel] = []
        var watches: [any Channel] = []
        var lastNumber = 0

        /// Stores an object with a new version, or deletes it.
        mutating func store(_ new: JSONValue?) {
            self.lastNumber += 1
            var (object, metadata) = (new?.object, new?["metadata"]?.object ?? [:])
            metadata["uid"] = metadata["uid"] ?? "uid-\(self.lastNumber)"
            metadata["resourceVersion"] = "\(self.lastNumber)"
            object?["metadata"] = .object(metadata)
            self.object = object.map(JSONValue.object)
            self.notify(["type": new == nil ? "DELETED" : "MODIFIED", "object": self.object ?? [:]])
        }

        /// Sends an event in two pieces.
        func notify(_ event: JSONValue) {
            let line = event.serialized + [UInt8(ascii: "\n")]
            for watch in self.watches {
                for piece in [line.prefix(9), line.dropFirst(9)] {
                    watch.writeAndFlush(
                        HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: piece))),
                        promise: nil
                    )
                }
            }
        }
    }

    let state = Locked(State())
    let directory = NSTemporaryDirectory() + UUID().uuidString

    /// Calls `body` with a running stand-in, and a store that trusts `authority`.
    static func with(
        authority: String = TestCertificates.authority,
        certificate: String = TestCertificates.controller,
        _ body: (KubernetesStandIn, KubernetesLeaseStore) async throws -> Void
    ) async throws {
        let standIn = KubernetesStandIn()
        try FileManager.default.createDirectory(atPath: standIn.directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: standIn.directory) }
        for (name, text) in ["namespace": "shop", "token": "first\n", "ca.crt": authority] {
            try standIn.write(text, to: name)
        }
        let tls = try NIOSSLContext(
            configuration: .makeServerConfiguration(
                certificateChain: NIOSSLCertificate.fromPEMBytes(Array(certificate.utf8)).map {
                    .certificate($0)
                },
                privateKey: .privateKey(
                    NIOSSLPrivateKey(bytes: Array(TestCertificates.controllerKey.utf8), format: .pem)
                )
            )
        )
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer {
            channel in
            channel.eventLoop.makeCompletedFuture {
                standIn.state.withLock { $0.connections.append(channel) }
                try channel.pipeline.syncOperations.addHandlers(
                    NIOSSLServerHandler(context: tls),
                    HTTPResponseEncoder(),
                    ByteToMessageHandler(HTTPRequestDecoder()),
                    NIOHTTPServerRequestAggregator(maxContentLength: 1 << 20),
                    Handler(standIn)
                )
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        defer {
            listener.close(promise: nil)
            for channel in standIn.state.withLock({ $0.connections }) { channel.close(promise: nil) }
        }
        let address = HostAndPort(host: "127.0.0.1", port: listener.localAddress?.port ?? 0)
        try await body(standIn, KubernetesLeaseStore(address, account: standIn.directory))
    }

    func write(_ text: String, to file: String) throws {
        try text.write(toFile: "\(self.directory)/\(file)", atomically: true, encoding: .utf8)
    }

    /// Closes all connections, as a restart does.
    func restart() async {
        for channel in self.state.withLock({ exchange(&$0.connections, with: []) }) { try? await channel.close() }
    }

    /// Returns the response, or nil for a watch.
    private static func answer(_ request: NIOHTTPServerRequestFull, _ state: inout State) -> (
        HTTPResponseStatus, JSONValue
    )? {
        let (head, collection) = (request.head, "/apis/coordination.k8s.io/v1/namespaces/shop/leases")
        let body = request.body.flatMap { try? JSONValue.parse($0) }
        state.methods.append(head.method.rawValue)
        guard head.headers["Authorization"] == ["Bearer \(state.token)"] else { return (.unauthorized, [:]) }
        if let status = state.refusal { return (status, ["message": .string(state.message)]) }
        switch (head.method, head.uri) {
        case (.GET, "\(collection)?watch=true&fieldSelector=metadata.name%3Djob"): return nil
        case (.GET, "\(collection)/job"):
            return state.object.map { (.ok, $0) } ?? (.notFound, ["details": ["kind": "leases"]])
        case (.POST, collection): guard state.object == nil else { return (.conflict, [:]) }
        case (.PUT, "\(collection)/job"):
            // Like Kubernetes, a PUT without a `uid` creates the object.
            let keys = state.object == nil ? ["uid"] : ["uid", "resourceVersion"]
            guard keys.allSatisfy({ body?["metadata"]?[$0] == state.object?["metadata"]?[$0] }) else {
                return (.conflict, [:])
            }
        default: return (.notFound, [:])
        }
        state.store(body)
        return (.ok, state.object ?? [:])
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = NIOHTTPServerRequestFull

        private let standIn: KubernetesStandIn

        init(_ standIn: KubernetesStandIn) { self.standIn = standIn }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let channel = context.channel
            self.standIn.state.withLock { state in
                let answer = KubernetesStandIn.answer(Self.unwrapInboundIn(data), &state)
                let head = HTTPResponseHead(version: .http1_1, status: answer?.0 ?? .ok, headers: ["Retry-After": "3"])
                channel.writeAndFlush(HTTPServerResponsePart.head(head), promise: nil)
                guard let body = answer?.1 else {
                    state.watches.append(channel)
                    return state.object.map { state.notify(["type": "ADDED", "object": $0]) } ?? ()
                }
                channel.write(
                    HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: body.serialized))),
                    promise: nil
                )
                channel.writeAndFlush(HTTPServerResponsePart.end(nil), promise: nil)
            }
        }
    }
}
