import ClusterIdentity
package import DependencyEngine
package import HoldfastResources
import Logging
import NIOConcurrencyHelpers
import NIOCore
import RPC
import Utilities

/// Serves the agent's port: JSON-RPC for clients, connections of other controllers, the health check and metrics.
///
/// Connections stay open while Raft or the lease manager are not running. Most calls that need these workers wait for
/// them until the time-out of the call.
package struct APIServerWorker: Worker {
    /// The server that listens on the port. This is not private, because tests close the port.
    let server: HTTPServer
    private let identity: CurrentIdentity
    private let gate: ServiceGate
    private let grace: Duration
    /// The interface for other workers.
    package let output: any APIServer

    /// Binds the port and accepts connections.
    init(_ options: APIServerOptions, services: APIServices, logger: Logger) async throws {
        let peerAcceptor = NIOLockedValueBox<PeerAcceptor?>(nil)
        let router = APIRouter(
            services: services,
            registry: .all,
            peerAcceptor: peerAcceptor,
            limits: options.sessions
        )
        let server = try await HTTPServer.bind(
            host: options.host,
            port: options.port,
            socket: options.socket,
            group: options.group,
            tls: { services.identity.serverTLS },
            limits: options.limits,
            logger: logger,
            router: { router.route($0) }
        )
        // Debian resolves a machine's own name to 127.0.1.1.
        let hosts = services.identity.controllers.compactMap { try? HostAndPort($0.address).host }
        if isLoopback(server.localAddress.ipAddress ?? ""), !hosts.allSatisfy(isLoopback) {
            let address = server.localAddress.hostAndPort
            logger.warning(
                "other hosts cannot connect to the loopback address \(address): listen on 0.0.0.0 or on this host's IP address"
            )
        }
        if options.port != 0, let port = server.localAddress.port, port != options.port {
            logger.warning(
                "the socket unit has port \(port), but \"listen\" has port \(options.port): change ListenStream= in the unit"
            )
        }
        self.server = server
        self.identity = services.currentIdentity
        self.gate = services.gate
        self.grace = options.grace
        self.output = ListeningAPIServer(
            address: server.localAddress.hostAndPort,
            peerAcceptor: peerAcceptor,
            meter: services.meter
        )
    }

    /// Serves the port until the engine stops the worker.
    ///
    /// When the worker is asked to drain or to stop, it rejects new calls. It also ends calls that wait for an event,
    /// for example until a lease is free. All other calls can still finish. After the request to stop, they have the
    /// time `APIServerOptions.grace` for this.
    ///
    /// - Throws: `HTTPServerError` if the port is closed unexpectedly.
    package func run(_ context: WorkerContext) async throws {
        context.logger.info("listening for API connections", metadata: ["address": "\(self.output.address)"])
        let end = await self.serve(context)
        self.gate.close()
        if end == .listenerLost {
            // Close the connections too. The engine restarts the worker after this error, and the new API server cannot
            // take over existing connections.
            await self.server.close(grace: self.grace)
            throw HTTPServerError(listenerLostAt: self.output.address)
        }
        await self.server.stopAccepting()
        context.finishedDraining()
        await context.stop.wait()
        await self.server.close(grace: self.grace)
    }

    private enum End { case requested, listenerLost }

    /// Returns when the worker has to drain or stop, or when the port is closed unexpectedly.
    private func serve(_ context: WorkerContext) async -> End {
        let (server, identity) = (self.server, self.identity)
        return await withTaskGroup(of: End?.self) { group in
            group.addTask {
                await context.stop.drainRequested()
                return .requested
            }
            group.addTask {
                await server.listenerClosed()
                return .listenerLost
            }
            group.addTask {
                await identity.follow(context.logger)
                return nil
            }
            defer { group.cancelAll() }
            for await case let end? in group {
                // If this worker is cancelled, the other tasks also return, in any order. So `listenerLost` does not
                // always mean that the port was lost. Check first whether the worker has to end.
                return context.stop.isDraining || Task.isCancelled ? .requested : end
            }
            return .requested
        }
    }
}

private func isLoopback(_ host: String) -> Bool { host.hasPrefix("127.") || host == "::1" || host == "localhost" }

extension SocketAddress {
    /// The address as `host:port`. An IPv6 address is in brackets.
    fileprivate var hostAndPort: String {
        let host = self.ipAddress ?? ""
        return host.contains(":") ? "[\(host)]:\(self.port ?? 0)" : "\(host):\(self.port ?? 0)"
    }
}

/// The API server's interface for other workers.
struct ListeningAPIServer: APIServer {
    let address: String
    /// The function that takes over connections of other controllers. `nil` while such connections are rejected.
    /// `APIRouter` reads the function from the same box.
    let peerAcceptor: NIOLockedValueBox<PeerAcceptor?>
    let meter: APIMeter

    var statistics: APIStatistics { self.meter.statistics }

    func acceptPeers(_ acceptor: PeerAcceptor?) { self.peerAcceptor.withLockedValue { $0 = acceptor } }
}
