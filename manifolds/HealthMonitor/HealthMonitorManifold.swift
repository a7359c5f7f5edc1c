package import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastClusterIdentity
import HoldfastResources
import HoldfastUtilities
import Logging

extension Manifold {
    /// Checks the disk, the certificate and the load every second, and logs an event if an operator has to act.
    package static func healthMonitor(
        droppedLogLines: @escaping @Sendable () -> Int,
        rejectedPlugins: @escaping @Sendable () -> [String]
    ) -> Manifold {
        Manifold(.health, needs: .dataDirectory, .identity.deferred, .leaseManager.deferred) {
            directory,
            identity,
            leases in
            HealthMonitorWorker(
                path: directory.path,
                identity: identity,
                leases: leases,
                droppedLogLines: droppedLogLines,
                rejectedPlugins: rejectedPlugins
            )
        } provides: {
            $0.health.watched
        }
    }
}

struct HealthMonitorWorker: Worker {
    let health = Watched.make(Health())
    let path: String
    let identity: Deferred<ControllerIdentity>
    let leases: Deferred<any LeaseService>
    let droppedLogLines: @Sendable () -> Int
    let rejectedPlugins: @Sendable () -> [String]

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            var warnings = HealthWarnings(path: self.path)
            var overload = OverloadReports()
            while true {
                let health = self.measure()
                self.health.setter.set(health)
                var events = warnings.events(for: health, date: Date(), now: .sinceBoot())
                if let statistics = self.leases.current?.statistics,
                    let event = overload.event(for: statistics, now: .sinceBoot())
                {
                    events.append(event)
                }
                for event in events {
                    context.logger.log(level: event.level, "\(event.message)", metadata: ["event": "\(event.name)"])
                }
                try await context.clock.sleep(for: .seconds(1))
            }
        }
    }

    private func measure() -> Health {
        var health = Health()
        var disk = statvfs()
        if statvfs(self.path, &disk) == 0 { health.availableBytes = UInt64(disk.f_bavail) * UInt64(disk.f_frsize) }
        health.certificateExpiry = self.identity.current?.certificates.current.expiry
        health.droppedLogLines = self.droppedLogLines()
        health.rejectedPlugins = self.rejectedPlugins()
        return health
    }
}
