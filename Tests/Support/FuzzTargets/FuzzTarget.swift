import HoldfastLeases
import HoldfastWire

// Compile the fuzz targets only in debug builds, because they use internal declarations, which only those builds
// export. Debug builds also check the bounds of unsafe buffers.
#if DEBUG
    import Glibc
    import HoldfastConsensus
    @testable import HoldfastController
    @testable import HoldfastLeases
    import HoldfastRPC
    import Logging
    import NIOCore
    import NIOEmbedded
    import NIOHTTP1

    /// The parts of Holdfast that read external input, and that the fuzzer tests. `run` stops the program if the tested
    /// code crashes or breaks a rule.
    package enum FuzzTarget: String, CaseIterable, Sendable {
        case json, http, websocket, requests, batches, snapshots, peers

        /// Runs one input. This can block the thread for a moment.
        package func run(_ input: [UInt8]) {
            switch self {
            case .json:
                guard let value = try? JSONValue.parse(input) else { return }
                precondition((try? JSONValue.parse(value.serialized)) == value, "the value changes when it is written")
            case .http: Self.serve(input, after: "")
            case .websocket: Self.serve(input, after: Self.upgrade)
            case .requests: InMemoryAPI.run(input)
            case .batches:
                var state = LeaseState()
                // Split the input into log entries, which begin with the bytes `LB`. Apply them to the same state, one
                // after the other.
                for entry in input.split(separator: Array("LB".utf8)) {
                    _ = try? state.apply(entry: Array("LB".utf8) + entry)
                }
                let snapshot = state.encodedSnapshot()
                precondition(
                    (try? LeaseState(decoding: snapshot).encodedSnapshot()) == snapshot,
                    "the snapshot cannot be restored"
                )
                precondition(state.allLeases.map(\.0) == state.allLeases.map(\.0).sorted(), "the list is not sorted")
            case .snapshots:
                var snapshot = input
                snapshot.append(word: input.withUnsafeBytes(LeaseState.snapshotChecksum))
                guard var state = try? LeaseState(decoding: snapshot) else { return }
                _ = try? state.apply(
                    entry: LeaseBatch(clock: state.globalTime.advanced(byMilliseconds: 60_000), operations: [])
                        .encoded()
                )
                _ = (state.allLeases, state.encodedSnapshot())
            case .peers: Self.receiveFromPeer(input)
            }
        }

        static let logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }

        // MARK: The server

        private static let upgrade =
            "GET /api HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: a\r\n\r\n"

        private struct Echo: RPCHandler {
            let connection: RPCConnectionInfo

            func kind(of request: RPCRequest) -> RPCCallKind { ["W": .wait, "S": .scan][request.method] ?? .ordinary }
            func respond(to request: HTTPRequest, _ send: @escaping @Sendable (HTTPResponse) -> Void) {
                send(HTTPResponse(.ok, body: request.body))
            }
            func connectionClosed() {}
            func handle(_ request: RPCRequest, reply: RPCReply) {
                if request.method == "L" { self.connection.logIn(nil) }
                reply.succeed(request.params)
            }
        }

        /// Sends the text `start` and then the input to a server. The first byte of the input is not sent. It
        /// determines the size of the pieces in which the other bytes arrive.
        private static func serve(_ input: [UInt8], after start: String) {
            let channel = EmbeddedChannel()
            try? HTTPServer.serve(channel, limits: HTTPServerLimits(), logger: Self.logger) {
                $0.path == "/api" ? .rpc(Echo.init) : .http(Echo.init)
            }
            channel.connect(to: Self.address, promise: nil)
            _ = try? channel.writeInbound(ByteBuffer(string: start))
            var rest = input.dropFirst()
            let size = 16 * Int(input.first ?? 0) + 16
            while !rest.isEmpty, channel.isActive {
                channel.embeddedEventLoop.run()
                _ = try? channel.writeInbound(ByteBuffer(bytes: rest.prefix(size)))
                rest = rest.dropFirst(size)
            }
            channel.embeddedEventLoop.advanceTime(by: .seconds(60))
            _ = try? channel.finish(acceptAlreadyClosed: true)
        }

        private static let address = SocketAddress(sockaddr_in(), host: "")

        // MARK: Other controllers

        /// Passes the input to a controller as if another controller had sent it. If the first byte is 0, the other
        /// bytes arrive unchanged. Otherwise, this method sends a valid hello (the first message of a connection), and
        /// converts the other bytes to valid frames. For each frame, it reads three bytes from the input (the stream,
        /// the frame's field `remaining` and the payload's length), and then the payload.
        private static func receiveFromPeer(_ input: [UInt8]) {
            let (channel, identity) = (EmbeddedChannel(), InMemoryAPI.identity)
            let links = PeerLinks(identity, eventLoop: channel.eventLoop, logger: Self.logger) { _, loop, _ in
                loop.makeFailedFuture(ChannelError.ioOnClosedChannel)
            }
            links.receive(.raft) { messages, _ in for message in messages { _ = try? Message(decoding: message) } }
            links.receive(.leaseRequests) { messages, _ in
                for message in messages { _ = try? LeaseRequest(decoding: message) }
            }
            links.receive(.leaseResponses) { messages, _ in
                for message in messages { _ = try? LeaseResponse(decoding: message) }
            }
            channel.connect(to: Self.address, promise: nil)
            _ = links.accept(channel, from: 2)
            var (rest, bytes) = (ByteBuffer(bytes: input.dropFirst()), ByteBuffer())
            if input.first == 0 {
                bytes = rest
            } else {
                var hello = ByteBuffer(bytes: [1])
                PeerHello(clusterID: identity.clusterID, sender: 2, receiver: 1).write(to: &hello)
                bytes.writeFrame(.control, hello.readableBytesView)
                while let (stream, remaining, length) = rest.readMultipleIntegers(as: (UInt8, UInt8, UInt8).self) {
                    let payload = rest.readBytes(length: min(Int(length), rest.readableBytes)) ?? []
                    bytes.writeFrame(PeerStream(rawValue: stream) ?? .raft, remaining: Int(remaining), payload)
                }
            }
            _ = try? channel.writeInbound(bytes)
            _ = try? channel.finish(acceptAlreadyClosed: true)
        }
    }
#endif
