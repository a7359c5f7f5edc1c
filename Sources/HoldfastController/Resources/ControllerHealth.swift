package import DependencyEngine
import HoldfastConsensus
import HoldfastLeases

/// A worker without which the controller cannot grant claims. Workers that these cases depend on, such as
/// `operation-hub`, need no case of their own. If such a dependency is down, one of the workers listed here stops too.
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
    /// The leader's id if the outage is on the leader and this controller is a follower. `nil` if the outage is on this
    /// controller.
    package var leader: UInt64?
    /// Names the worker and the cause. The text contains no error message, because clients can read the text without a
    /// log-in.
    package var problem: String

    package init(_ worker: EssentialWorker, ofLeader leader: UInt64? = nil, problem: String) {
        self.worker = worker
        self.leader = leader
        self.problem = problem
    }

    /// Whether this outage matters to a controller with this Raft status. For example, a follower does not need the
    /// workers that only the leader runs.
    fileprivate func affects(_ raft: RaftStatus?) -> Bool {
        if let leader = self.leader { return raft?.leader?.id == leader }
        if self.worker.isLeaderDuty { return raft?.role == .leader }
        return self.worker != .leaseTransport || raft?.role != .leader
    }
}

/// Whether a controller can grant claims, and the reason if it cannot.
///
/// Only this type makes that decision. `/health`, `holdfast status`, the dashboard, the metrics and systemd's status
/// all use it. So does the code that sends waiting clients to another controller.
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
    /// Whether calls that wait for a lease or watch for changes fail with `try again`, so that their clients move to
    /// another controller.
    package let endsWaits: Bool
    /// Whether operations, such as claims and extensions, fail with `try again`, so that their clients move to another
    /// controller.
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
        // Normally, a failing controller ends the calls that wait, so that their clients move to another controller. A
        // leader does not, because the other controllers cannot serve those clients until there is a new leader. The
        // exception is an outage of a worker that every controller runs. The other controllers can then serve the
        // clients through their own copy of that worker.
        let awaitsSuccessor = raft?.role == .leader && outages.allSatisfy(\.worker.isLeaderDuty)
        self.endsWaits = self.state == .failing && !awaitsSuccessor
        // Do not end operations if the only problem is that this controller has no leader. They wait for an election
        // until their time-out instead. Sending the clients to another controller may not help, because the whole
        // cluster may have no leader.
        self.endsOperations = self.endsWaits && (raft?.health != .isolated || !outages.isEmpty)
    }

    /// Computes the current health from the outputs of the workers `raft` and `health-monitor`. Each argument is `nil`
    /// while its worker is not running.
    package init(raft: (any RaftService)?, monitor: Watched<Health>?) {
        self.init(raft: raft?.status, outages: monitor?.current.outages ?? [])
    }
}
