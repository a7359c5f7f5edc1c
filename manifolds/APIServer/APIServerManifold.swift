package import DependencyEngine
package import HoldfastController
package import HoldfastUtilities
import Logging
package import NIOCore

/// The settings of the API server.
package struct APIServerOptions: Sendable {
    package var host: String
    /// The port to listen on. If it is 0, the system chooses one.
    package var port: Int
    /// A listening socket from systemd, which is used instead of `host` and `port`.
    package var socket: Int32?
    /// The event loops on which connections run. The API server does not shut them down, because other parts of the
    /// controller use them too.
    package var group: any EventLoopGroup
    package var engine: any EngineAccess
    /// The controller's version, which clients receive when they log in or request the status.
    package var version: String
    /// Whether operators may make workers fail on purpose. Not for production.
    package var faultInjection = false
    package var limits = APILimits()
    /// The address for other controllers, if they have their own port.
    package var peerListen: HostAndPort?
    /// The address for metrics, if they have their own port.
    package var metricsListen: HostAndPort?
    package var hasPublicMetrics = false
    /// Returns the current value of the setting `monitored-leases`.
    package var monitoredLeases: @Sendable () -> [MonitoredLease] = { [] }
    /// The file in which the server saves the accounts.
    package var accountsFile: String?
    /// How long calls may take to finish when the server stops. After this time, their connections are closed.
    package var grace = Duration.seconds(2)

    package init(host: String, port: Int, group: any EventLoopGroup, engine: any EngineAccess, version: String) {
        self.host = host
        self.port = port
        self.group = group
        self.engine = engine
        self.version = version
    }
}

extension Manifold {
    /// Declares the API server, which keeps running when the workers that it uses restart (its inputs are deferred), so
    /// that client connections stay open.
    ///
    /// The server starts when this controller's identity is available, because TLS needs the certificate in it. If the
    /// identity changes later, only new connections use the new one. So certificates can be renewed without
    /// disconnecting clients.
    package static func apiServer(_ options: APIServerOptions) -> Manifold {
        Manifold(
            .apiServer,
            needs: .identity.after,
            .leaseManager.deferred,
            .raft.deferred,
            .operations.deferred,
            .metrics.deferred,
            .clusterReports.deferred,
            .health.deferred
        ) { identity, leases, raft, operations, metrics, clusterReports, monitor in
            let identity = try CurrentIdentity(from: identity)
            return try await APIServerWorker(
                options,
                services: APIServices(
                    currentIdentity: identity,
                    leases: leases,
                    raft: raft,
                    operations: operations,
                    metrics: metrics,
                    engine: options.engine,
                    faultInjection: options.faultInjection,
                    version: options.version,
                    accounts: AccountDirectory(
                        initial: identity.value.accounts,
                        firstModel: identity.value.model,
                        limits: options.limits
                    ),
                    audit: AuditLog(logger: .current),
                    hasPublicMetrics: options.hasPublicMetrics,
                    clusterReports: clusterReports,
                    monitor: monitor
                ),
                logger: .current
            )
        } provides: {
            $0.output
        }
        .restart(RestartPolicy(maximumDelay: .seconds(5)))
    }
}
