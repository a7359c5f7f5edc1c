package import DependencyEngine
import HoldfastConsensus
import HoldfastLeases

/// A worker without which the controller cannot grant claims. Their dependencies, such as `operation-hub`, are not
/// listed, because an outage of a dependency also stops a listed worker.
package enum EssentialWorker: String, Sendable, CaseIterable {
    case raft
    case apiServer = "apiserver"
    case leaseManager = "lease-manager"
    case leaseTransport = "lease-transport"
    case forwarder = "raft-forwarder"
    case clockUpdater = "global-clock-updater"

    /// Whether the leader runs this worker for the whole cluster.
    package var isLeaderDuty: Bool { self == .forwarder || self == .clockUpdater }
}

/// An essential worker that has been down for longer than an ordinary restart takes.
package struct WorkerOutage: Sendable, Equatable {
    package var worker: EssentialWorker
    /// The leader's id if the worker belongs to the leader, and not to this controller.
    package var leader: UInt64?
    /// Names the worker and the cause. The text contains no error message, because clients can read the text without a
    /// log-in.
    package var problem: String

    package init(_ worker: EssentialWorker, ofLeader leader: UInt64? = nil, problem: String) {
        self.worker = worker
        self.leader = leader
        self.problem = problem
    }

    /// Whether a controller in this state needs the worker.
    fileprivate func affects(_ raft: RaftStatus?) -> Bool {
        if let leader = self.leader { return raft?.leader?.id == leader }
        if self.worker.isLeaderDuty { return raft?.role == .leader }
        return self.worker != .leaseTransport || raft?.role != .leader
    }
}

/// Whether a controller can grant claims, and the reason if it cannot.
///
/// Only this type makes that decision. `/health`, `holdfast status`, the dashboard, the metrics, systemd's status and
/// the code that ends waits all use it.
package struct ControllerHealth: Sendable, Equatable {
    package enum State: Sendable {
        case serving
        /// An election or a restart of Raft is in progress. Clients stay connected, because the interruption usually
        /// takes about a second.
        case interrupted
        /// The problem has lasted for several seconds.
        case failing
    }

    package let state: State
    /// A text for operators, such as "its disk is slow". A controller can have a problem and still serve.
    package let problem: String?
    /// The outages of this controller's own workers that keep it from serving.
    package let outages: [WorkerOutage]
    /// Whether waits and watches end with `try again`, so that their clients move to another controller.
    package let endsWaits: Bool
    /// Whether operations also end with `try again`.
    package let endsOperations: Bool

    package var canServe: Bool { self.state == .serving }

    /// - Parameter raft: `nil` while Raft does not run.
    package init(raft: RaftStatus?, outages: [WorkerOutage]) {
        let outages = outages.filter { $0.affects(raft) }
        if !outages.isEmpty || raft?.health.canServe == false {
            self.state = .failing
            self.problem = outages.first?.problem ?? raft?.health.problem
        } else if raft?.leader == nil {
            self.state = .interrupted
            self.problem = raft == nil ? "its worker raft does not run" : NodeHealth.isolated.problem
        } else {
            self.state = .serving
            self.problem = raft?.health.problem
        }
        self.outages = outages.filter { $0.leader == nil }
        // A leader does not redirect its clients until there is a new leader. The exception is an outage of a worker
        // that every controller runs, because other controllers can already serve the clients in that case.
        let awaitsSuccessor = raft?.role == .leader && outages.allSatisfy(\.worker.isLeaderDuty)
        self.endsWaits = self.state == .failing && !awaitsSuccessor
        // Operations wait for an election until their time-out, because the whole cluster may lack a leader.
        self.endsOperations = self.endsWaits && (raft?.health != .isolated || !outages.isEmpty)
    }

    /// Reads the current health from the outputs of the workers `raft` and `health-monitor`, which are `nil` while
    /// these do not run.
    package init(raft: (any RaftService)?, monitor: Watched<Health>?) {
        self.init(raft: raft?.status, outages: monitor?.current.outages ?? [])
    }
}
