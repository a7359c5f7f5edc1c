package import DependencyEngine
import FoundationEssentials
package import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging
import NIOCore

/// Serves the controller's ports: JSON-RPC for clients, connections of other controllers, the health check and metrics.
///
/// Connections stay open while Raft or the lease manager are not running. Most calls that need these workers wait for
/// them until the time-out of the call.
package struct APIServerWorker: Worker {
    /// The server that listens on the port. This is not private, because tests close the port.
    let server: HTTPServer
    /// `server`, and the servers for other controllers and for metrics if they have their own ports.
    private let servers: [HTTPServer]
    private let services: APIServices
    private let options: APIServerOptions
    /// The interface for other workers.
    package let output: any APIServer

    /// Binds the ports and accepts connections.
    init(_ options: APIServerOptions, services: APIServices, logger: Logger) async throws {
        if let file = options.accountsFile { try services.accounts.load(from: file) }
        let peerAcceptor = LockedClosure<PeerAcceptor>()
        let router = APIRouter(
            services: services,
            registry: .all,
            peerAcceptor: peerAcceptor,
            limits: options.limits.sessions,
            servesMetrics: options.metricsListen == nil
        )
        var servers: [HTTPServer] = []
        @discardableResult
        func bind(
            _ address: HostAndPort,
            socket: Int32? = nil,
            on group: any EventLoopGroup,
            connections: Int,
            isForClients: Bool = false,
            _ route: @escaping HTTPRouter
        )
            async throws -> HTTPServer
        {
            var limits = options.limits.server
            limits.connections = connections
            let server = try await HTTPServer.bind(
                host: address.host,
                port: address.port,
                socket: socket,
                group: group,
                tls: { isForClients ? services.identity.clientPortTLS : services.identity.serverTLS },
                limits: limits,
                logger: logger,
                router: route
            )
            servers.append(server)
            return server
        }
        do {
            if let address = options.peerListen {
                try await bind(
                    address,
                    on: PeerLinks.sharedEventLoop,
                    connections: options.limits.peerConnections,
                    router.routePeer
                )
            }
            let address = HostAndPort(host: options.host, port: options.port)
            self.server = try await bind(
                address,
                socket: options.socket,
                on: options.group,
                connections: options.limits.server.connections,
                isForClients: true,
                router.route
            )
            let hosts = services.identity.controllers.compactMap { try? HostAndPort($0.address).host }
            for server in servers where isLoopback(server.localAddress.ipAddress ?? "") && !hosts.allSatisfy(isLoopback)
            {
                let address = server.localAddress.hostAndPort
                logger.warning(
                    "other hosts cannot connect to the loopback address \(address): listen on 0.0.0.0 or on this host's IP address"
                )
            }
            if let address = options.metricsListen {
                try await bind(address, on: options.group, connections: 32, router.routeMonitoring)
            }
        } catch {
            for server in servers { await server.close(grace: .zero) }
            throw error
        }
        if options.port != 0, let port = self.server.localAddress.port, port != options.port {
            logger.warning(
                "the socket unit has port \(port), but \"listen\" has port \(options.port): change ListenStream= in the unit"
            )
        }
        let identity = services.identity
        if options.peerListen == nil,
            let address = identity.controllers.first(where: { $0.id == identity.id })?.peerAddress
        {
            logger.warning(
                "the other controllers connect to \(address), but \"peer-listen\" is missing in the configuration"
            )
        }
        self.servers = servers
        self.services = services
        self.options = options
        self.output = ListeningAPIServer(
            address: self.server.localAddress.hostAndPort,
            peerAcceptor: peerAcceptor,
            services: services,
            monitor: LeaseMonitor(settings: options.monitoredLeases)
        )
    }

    /// Serves the port until the engine stops the worker.
    ///
    /// When the worker is asked to drain or to stop, it rejects new calls. It also ends calls that wait for an event,
    /// for example until a lease is free. All other calls can still finish, but at most `APIServerOptions.grace` after
    /// the request to stop.
    ///
    /// - Throws: `HTTPServerError` if the port is closed unexpectedly.
    package func run(_ context: WorkerContext) async throws {
        context.logger.info("listening for API connections", metadata: ["address": "\(self.output.address)"])
        let end = await self.serve(context)
        self.services.gate.close()
        if end == .listenerLost {
            // Close the connections too. The engine restarts the worker after this error, and the new API server cannot
            // take over existing connections.
            await self.close()
            throw HTTPServerError(listenerLostAt: self.output.address)
        }
        await self.server.stopAccepting()
        context.finishedDraining()
        await context.stop.wait()
        await self.close()
    }

    private func close() async {
        await withDiscardingTaskGroup { group in
            for server in self.servers { group.addTask { await server.close(grace: self.options.grace) } }
        }
        self.services.audit.summarize()
    }

    private enum End { case requested, listenerLost }

    /// Returns when the worker has to drain or stop, or when the port is closed unexpectedly.
    private func serve(_ context: WorkerContext) async -> End {
        let services = self.services
        return await withTaskGroup(of: End?.self) { group in
            group.addTask {
                await context.stop.drainRequested()
                return .requested
            }
            for server in self.servers {
                group.addTask {
                    await server.listenerClosed()
                    return .listenerLost
                }
            }
            group.addTask {
                async let _ = services.currentIdentity.follow(updating: services.accounts, context.logger)
                async let _ = services.accounts.follow(
                    services.raft,
                    savingTo: self.options.accountsFile,
                    logger: context.logger
                )
                try? await self.maintain(context)
                return nil
            }
            defer { group.cancelAll() }
            for await case let end? in group {
                // If this worker is cancelled, all tasks of the group return, in any order. The first result can then
                // be `listenerLost` although the port is still open. So check for a drain or a cancellation first.
                return context.stop.isDraining || Task.isCancelled ? .requested : end
            }
            return .requested
        }
    }

    /// Disconnects other controllers after a member or a certificate authority was removed, logs summaries, and
    /// releases free memory. Repeats these steps until the task is cancelled.
    private func maintain(_ context: WorkerContext) async throws {
        var certificates = self.services.identity.certificates.current
        var members = self.services.identity.controllers
        var (mostConnections, releasesLeft) = (0, 0)
        while true {
            for _ in 1...5 {
                try await context.clock.sleepUntilPoll()
                mostConnections = max(mostConnections, self.server.connectionCount)
                let current = self.services.identity.certificates.current
                let latest = self.services.identity.members.current
                let hasRemovedMember = exchange(&members, with: latest.controllers).contains { latest.excludes($0.id) }
                if current.hasRemovedAuthority(since: exchange(&certificates, with: current)) || hasRemovedMember {
                    self.services.accounts.disconnectControllers()
                }
            }
            self.services.logThrottledAccounts()
            self.services.audit.summarize()
            // If about half of the clients have disconnected, return free memory to the kernel. Repeat that every 5 s
            // for a minute, because the memory for these clients' leases becomes free only when the leases expire.
            if self.server.connectionCount < mostConnections / 2 - 2 { (mostConnections, releasesLeft) = (0, 12) }
            guard releasesLeft > 0 else { continue }
            releasesLeft -= 1
            releaseFreeMemory()
        }
    }
}

extension APIServices {
    /// Logs the accounts that have exceeded their rate limit for operations or for large reads.
    func logThrottledAccounts() {
        for (name, quota) in self.accounts.quotas {
            for (budget, setting) in [(quota.operations, "bytes"), (quota.scans, "scan-bytes")]
            where budget?.takeDelayCount() ?? 0 > 0 {
                self.audit.record(
                    .throttled,
                    account: name,
                    "\(name) has exceeded \"limits.account-\(setting)-per-second\""
                )
            }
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
    /// `APIRouter` shares this `Locked` value, and calls the function.
    let peerAcceptor: LockedClosure<PeerAcceptor>
    let services: APIServices
    var monitor = LeaseMonitor { [] }

    var statistics: APIStatistics {
        var statistics = self.services.meter.statistics
        statistics.auditEvents = self.services.audit.totals
        statistics.links = self.services.clusterReports?.current?.linkStatuses ?? []
        statistics.brokenLinks = self.services.clusterReports?.current?.brokenLinks ?? []
        statistics.monitoredLeases = self.monitor.statuses(self.services, now: Date())
        return statistics
    }

    func acceptPeers(_ acceptor: PeerAcceptor?) { self.peerAcceptor.replace(with: acceptor) }
}
