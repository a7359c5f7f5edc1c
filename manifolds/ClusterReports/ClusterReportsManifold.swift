package import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Logging

extension Manifold {
    /// Exchanges reports with the other controllers every second, and provides the state of the whole cluster. That
    /// state is used to raise alarms, to answer readiness probes, and to choose a new leader.
    ///
    /// - Parameter workers: returns the state of this controller's workers.
    package static func clusterReports(workers: @escaping @Sendable () async -> EngineReport) -> Manifold {
        Manifold(
            .clusterReports,
            needs: .identity,
            .peerLinks.deferred,
            .raft.deferred,
            .leaseManager.deferred,
            .apiServer.deferred,
            .health.deferred
        ) { identity, links, raft, leases, api, health in
            ClusterReportsWorker(identity: identity, links: links, workers: workers) {
                var report = ControllerReport(version: programVersion, date: Date().timeIntervalSince1970)
                if let raft = raft.current {
                    report.add(raft.statistics)
                    report.closed = raft.read { $0.closed }
                }
                report.add(ControllerHealth(raft: raft.current, monitor: health.current))
                if let leases = leases.current { report.totals.add(leases.statistics) }
                let calls = api.current?.statistics
                if let calls { report.totals.add(calls) }
                report.rejectedPlugin = health.current?.current.rejectedPlugins.first.map { String($0.prefix(500)) }
                report.availableBytes = health.current?.current.availableBytes
                report.certificateExpiry = health.current?.current.certificateExpiry?.timeIntervalSince1970
                return (report, calls?.monitoredLeases ?? [])
            }
        } provides: {
            $0
        }
    }
}

struct ClusterReportsWorker: Worker, ClusterReports {
    /// The JSON message between controllers. Later versions may add only optional fields.
    private struct Message: Codable {
        var report: ControllerReport
        /// The sender's uptime.
        var now: Uptime
        /// True until the sender has received the cluster's recent activity from another controller. While this is
        /// true, the receiver fills in `history` in its reply.
        var needsHistory: Bool
        var history: History?
    }

    private static let topic = "overview"
    private static let messageLimit = 256 << 10

    let identity: ControllerIdentity
    let links: Deferred<PeerLinks>
    let workers: @Sendable () async -> EngineReport
    let measure: @Sendable () -> (ControllerReport, [MonitoredLease.Status])
    /// The latest state of the whole cluster. `nil` before the first report, and after the worker has stopped.
    private let view = Watched<ClusterView?>.make(nil)
    /// The messages from other controllers that `update` has not handled yet. They are stored undecoded, because they
    /// arrive on Raft's event loop, which must not be delayed.
    private let inbox = Locked<[(bytes: [UInt8], sender: UInt64, date: Date, time: Uptime)]>([])

    init(
        identity: ControllerIdentity,
        links: Deferred<PeerLinks>,
        workers: @escaping @Sendable () async -> EngineReport,
        measure: @escaping @Sendable () -> (ControllerReport, [MonitoredLease.Status])
    ) {
        (self.identity, self.links, self.workers, self.measure) = (identity, links, workers, measure)
    }

    var reports: [MemberReport] { self.view.watched.current?.reports ?? [] }

    var possibleLeaders: [UInt64] { self.view.watched.current?.possibleLeaders ?? [] }

    var leaderWithoutForwarder: UInt64? {
        let leader = self.view.watched.current?.leader
        return leader?.report?.outages?.contains(EssentialWorker.forwarder.rawValue) == true ? leader?.id : nil
    }

    func alarms(showsErrors: Bool, showsModel: (String) -> Bool) -> [AlarmSummary] {
        let alarms = self.view.watched.current?.visibleAlarms(showsErrors: showsErrors, showsModel: showsModel) ?? []
        return alarms.map {
            AlarmSummary(
                alert: $0.alert,
                critical: $0.isCritical,
                controller: $0.controller,
                text: $0.text,
                detail: $0.detail,
                remedy: $0.remedy
            )
        }
    }

    var linkStatuses: [LinkStatus] {
        self.identity.controllers.filter { $0.id != self.identity.id }.map {
            LinkStatus(
                id: $0.id,
                address: $0.peerAddress ?? $0.address,
                connected: self.links.current?.isConnected(to: $0.id) == true
            )
        }
    }

    var brokenLinks: [LinkStatus] { self.view.watched.current?.brokenLinks(of: self.identity.id) ?? [] }

    var linkProblem: String? {
        guard !self.linkStatuses.allSatisfy(\.connected) else { return nil }
        guard let view = self.view.watched.current else { return "starting" }
        return view.linkProblem
    }

    func next(after cursor: Int64?, showsErrors: Bool, showsModel: (String) -> Bool) async -> [UInt8]? {
        for await view in self.view.watched.changes() {
            guard let view else { break }
            if view.cursor != cursor {
                return view.json(after: cursor, showsErrors: showsErrors, showsModel: showsModel).serialized
            }
        }
        return nil
    }

    func run(_ context: WorkerContext) async throws {
        defer { self.view.setter.set(nil) }
        try await context.untilStopped {
            async let _ = self.receiveMessages()
            var view = ClusterView(id: self.identity.id, now: .sinceBoot())
            while true {
                let known = view.alarms.map(\.key)
                await self.update(&view)
                for alarm in view.alarms where alarm.alert == Alarm.replicasDiffer && !known.contains(alarm.key) {
                    context.logger.critical("\(alarm.text) \(alarm.remedy)", metadata: ["event": "replicas-differ"])
                }
                self.view.setter.set(view)
                try await context.clock.sleepUntilPoll()
            }
        }
    }

    private func receiveMessages() async {
        var unsubscribe = {}
        for await links in self.links.changes() {
            unsubscribe()
            guard let topics = links?.topics else { continue }
            let subscription = topics.subscribe(to: Self.topic) { [inbox] messages, sender in
                let new = messages.filter { $0.count <= Self.messageLimit }.map {
                    ($0, sender, Date(), Uptime.sinceBoot())
                }
                inbox.withLock { $0 = ($0 + new).suffix(32) }
            }
            unsubscribe = { topics.unsubscribe(subscription) }
        }
        unsubscribe()
    }

    private func update(_ view: inout ClusterView) async {
        let workers = await self.workers()
        let (now, links) = (Uptime.sinceBoot(), self.links.current)
        let (report, monitoredLeases) = self.measure()
        view.monitoredLeases = monitoredLeases
        var own = Message(report: report, now: now, needsHistory: !view.hasReceivedHistory)
        own.report.add(workers)
        own.report.links = self.linkStatuses
        view.workersVersion =
            workers.manifolds.map { "\($0.name) \($0.state) \($0.generation)" }.hashValue & 0xFFFF_FFFF
        view.setMembers(self.identity.controllers, now: now) { id in
            links.map { $0.failure(of: id) } ?? "the worker peer-links of controller \(self.identity.id) does not run"
        }
        view.receive(own.report, from: self.identity.id, date: own.report.date, now: now)
        var needHistory: Set<UInt64> = []
        for (bytes, sender, date, time) in self.inbox.withLock({ exchange(&$0, with: []) }) {
            guard let message = try? JSONDecoder().decode(Message.self, from: Data(bytes)) else { continue }
            if let history = message.history?.converted(from: message.now, to: time) { view.receive(history, now: now) }
            view.receive(message.report, from: sender, date: date.timeIntervalSince1970, now: time)
            if message.needsHistory { needHistory.insert(sender) }
        }
        view.advance(to: now)
        for peer in view.controllers where peer.id != self.identity.id {
            own.history = needHistory.contains(peer.id) ? view.history : nil
            if let data = try? JSONEncoder().encode(own) {
                links?.topics.publish(Array(data), on: Self.topic, to: peer.id)
            }
        }
    }
}
