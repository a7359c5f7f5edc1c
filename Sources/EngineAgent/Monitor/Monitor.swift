import DependencyEngine
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix

/// A read-only HTTP server that answers one request on each connection. It is not a worker, so it also works during a
/// shutdown.
struct Monitor: Sendable {
    typealias Listener = NIOAsyncChannel<Connection, Never>
    typealias Connection = NIOAsyncChannel<HTTPServerRequestPart, HTTPServerResponsePart>

    private static let maximumConnections = 32
    private static let timeLimit = TimeAmount.seconds(10)

    let pages: MonitorPages
    let address: HostAndPort
    let logger: Logger

    /// Opens the port, and serves it until the process ends.
    func start() async throws {
        let first: Listener
        do { first = try await self.listen() } catch {
            throw StartError(
                description: "cannot listen on \(self.address) (\(error)): use another address for --listen"
            )
        }
        Task(executorPreference: Engine.threads) {
            try? await self.serve(first)
            await keepServing("http://\(self.address)", logger: self.logger) { try await self.serve(self.listen()) }
        }
    }

    private func listen() async throws -> Listener {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .pausingAfterFailedAccepts(logger: self.logger)
            .bind(to: SocketAddress(listeningOn: self.address.host, port: self.address.port)) { channel in
                channel.eventLoop.makeCompletedFuture {
                    let limit = channel.eventLoop.scheduleTask(in: Self.timeLimit) { channel.close(promise: nil) }
                    channel.closeFuture.whenComplete { _ in limit.cancel() }
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    return try Connection(wrappingChannelSynchronously: channel)
                }
            }
    }

    private func serve(_ listener: Listener) async throws {
        self.logger.info("listening on http://\(self.address)")
        try await listener.executeThenClose { connections in
            try await withThrowingTaskGroup(of: Void.self) { tasks in
                var count = 0
                for try await connection in connections {
                    // An error affects only this connection.
                    tasks.addTask { try? await self.serve(connection) }
                    count += 1
                    if count >= Self.maximumConnections { try await tasks.next() }
                }
            }
        }
    }

    private func serve(_ connection: Connection) async throws {
        try await connection.executeThenClose { inbound, _ in
            var parts = inbound.makeAsyncIterator()
            guard case .head(let request) = try await parts.next() else { return }
            let page = await self.pages.page(for: request)
            let headers: HTTPHeaders = [
                "content-type": page.type, "content-length": "\(page.body.count)", "connection": "close",
                "cache-control": "no-store",
                "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
                "x-content-type-options": "nosniff",
            ]
            let channel = connection.channel
            channel.write(
                HTTPServerResponsePart.head(.init(version: .http1_1, status: page.status, headers: headers)),
                promise: nil
            )
            if request.method != .HEAD {
                channel.write(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: page.body))), promise: nil)
            }
            // Wait until everything is written, because closing the connection discards the rest.
            try await withTaskCancellationHandler {
                try await channel.writeAndFlush(HTTPServerResponsePart.end(nil))
            } onCancel: {
                channel.close(promise: nil)
            }
        }
    }
}
