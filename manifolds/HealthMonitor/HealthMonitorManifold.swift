package import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastController
import HoldfastUtilities
import Logging

extension Manifold {
    /// Checks the essential workers, the disk, the certificate and the load every second, and logs an event if an
    /// operator has to act. If this controller is the leader and a worker that a leader needs stays down, transfers the
    /// leadership to another controller.
    ///
    /// The worker has no required input, so it can report the outage of any other worker.
    package static func healthMonitor(
        dataDirectory path: String,
        engine: @escaping @Sendable () -> Engine,
        droppedLogLines: @escaping @Sendable () -> Int,
        rejectedPlugins: @escaping @Sendable () -> [String]
    ) -> Manifold {
        Manifold(
            .health,
            needs: .identity.deferred,
            .leaseManager.deferred,
            .raft.deferred,
            .clusterReports.deferred
        ) { identity, leases, raft, clusterReports in
            HealthMonitorWorker(
                engine: engine(),
                path: path,
                identity: identity,
                leases: leases,
                raft: raft,
                clusterReports: clusterReports,
                droppedLogLines: droppedLogLines,
                rejectedPlugins: rejectedPlugins
            )
        } provides: {
            $0.health.watched
        }
        .restart(RestartPolicy(maximumDelay: .seconds(1)))
    }
}

struct HealthMonitorWorker: Worker {
    let health = Watched.make(Health())
    let engine: Engine
    let path: String
    let identity: Deferred<ControllerIdentity>
    let leases: Deferred<any LeaseService>
    let raft: Deferred<any RaftService>
    let clusterReports: Deferred<any ClusterReports>
    let droppedLogLines: @Sendable () -> Int
    let rejectedPlugins: @Sendable () -> [String]

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            // Check the workers and the disk in separate tasks, so that a call that blocks on a hung disk does not stop
            // the checks of the workers.
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await self.watchWorkers(context) }
                group.addTask { try await self.watchResources(context) }
            }
        }
    }

    // MARK: Workers

    private func watchWorkers(_ context: WorkerContext) async throws {
        var tracker = OutageTracker()
        var reports = ServingReports()
        while true {
            let outages = tracker.lasting(among: await self.workersThatAreDown(), now: .sinceBoot())
            self.health.setter.update { $0.outages = outages }
            let health = ControllerHealth(raft: self.raft.current?.status, outages: outages)
            reports.event(for: health)?.log(to: context.logger)
            if health.outages.contains(where: \.worker.isLeaderDuty) { await self.handOver() }
            try await context.clock.sleepUntilPoll()
        }
    }

    private func workersThatAreDown() async -> [WorkerOutage] {
        let report: EngineReport = await self.engine.report()
        guard report.state == .running else { return [] }
        let status = self.raft.current?.status
        var down: [WorkerOutage] = []
        for worker in EssentialWorker.allCases where report[worker.rawValue]?.state != .ready {
            // Skip workers that are not expected to run. The worker that advances global time runs only on the leader.
            // The worker that receives operations from followers is not needed in a cluster of one controller.
            if worker == .clockUpdater, status?.isServing != true { continue }
            if worker == .forwarder, self.identity.current?.controllers.count == 1 { continue }
            if let why = try? await self.engine.why(worker.rawValue), let outage = WorkerOutage(worker, why) {
                down.append(outage)
            }
        }
        if let leader = self.clusterReports.current?.leaderWithoutForwarder, leader != status?.id {
            down.append(
                WorkerOutage(.forwarder, ofLeader: leader, problem: "the leader's worker raft-forwarder is down")
            )
        }
        return down
    }

    /// Tries to transfer the leadership. If the transfer fails, Raft rejects further attempts for a few seconds, and
    /// continues to serve in the meantime.
    private func handOver() async {
        let followers = self.clusterReports.current?.possibleLeaders
        // If no follower is healthy enough to lead, keep the leadership, because an unhealthy new leader would transfer
        // the leadership again. `followers` is `nil` if the worker `cluster-reports` is not running. In that case,
        // continue, and let Raft choose the new leader.
        guard followers != [] else { return }
        try? await self.raft.current?.administration?.transferLeadership(to: followers?.randomElement())
    }

    // MARK: The disk, the certificate and the load

    private func watchResources(_ context: WorkerContext) async throws {
        var warnings = HealthWarnings(path: self.path)
        var overload = OverloadReports()
        // Wait briefly for the identity, so that the first check after the controller's start includes the certificate.
        _ = try? await self.identity.value(within: .seconds(1))
        while true {
            self.measure()
            for event in warnings.events(for: self.health.watched.current, date: Date(), now: .sinceBoot()) {
                event.log(to: context.logger)
            }
            if let statistics = self.leases.current?.statistics {
                overload.event(for: statistics, now: .sinceBoot())?.log(to: context.logger)
            }
            try await context.clock.sleepUntilPoll()
        }
    }

    private func measure() {
        var disk = statvfs()
        let availableBytes = statvfs(self.path, &disk) == 0 ? UInt64(disk.f_bavail) * UInt64(disk.f_frsize) : nil
        let expiry = self.identity.current?.certificates.current.expiry
        let droppedLogLines = self.droppedLogLines()
        let rejectedPlugins = self.rejectedPlugins()
        self.health.setter.update {
            $0.availableBytes = availableBytes
            $0.certificateExpiry = expiry
            $0.droppedLogLines = droppedLogLines
            $0.rejectedPlugins = rejectedPlugins
        }
    }
}
