import HoldfastConsensus
import HoldfastUtilities

/// The protocol with which an empty controller (one without data) becomes a member of a cluster. The controller queries
/// the other controllers. Then it joins their cluster, or waits. It creates ("founds") a cluster only on an operator's
/// order, because empty disks may also mean that the volumes of a cluster are not mounted yet.
///
/// The calls use the port for controllers. Both sides prove with their certificates that they have the `ClusterSecret`.
package enum Enrolment {
    package static let path = "/enrolment"

    package enum Method: String, Sendable {
        /// Asks a controller to describe itself. The result is an `Answer`.
        case describe = "Describe"
        /// Asks the leader to add the caller to the cluster. Takes a `Request`, and returns the contents of the new
        /// controller's files, keyed by path.
        case admit = "Admit"
        /// Sends the next part of a backup to an empty controller, which keeps it while the connection lasts.
        case upload = "Upload"
        /// Orders an empty controller to found a cluster, from the uploaded backup if there is one. The result is an
        /// `Outcome`. The order lapses with that result, or with the connection.
        case create = "Create"
    }

    package enum Order: Sendable, CaseIterable {
        case newCluster, restore
    }

    /// What became of an `Order`.
    package enum Outcome: Codable, Sendable, Hashable {
        case founded
        case clusterExists
        /// A later order may succeed.
        case notYet(reason: String)
        case refused(reason: String)
    }

    /// A controller's description of itself.
    package struct Answer: Codable, Sendable, Hashable {
        package enum State: Codable, Sendable, Hashable {
            case empty
            /// The controller is creating or joining a cluster, so it may be about to store its first data.
            case enrolling
            /// The controller is a member of a cluster. `leadingTerm` is nil unless the controller is the leader.
            case member(cluster: String, leadingTerm: UInt64?)
        }

        /// The address that the responding controller has in its own settings. It can differ from the queried address,
        /// because stale DNS can resolve two names to the same controller.
        package let address: String
        package let state: State
        /// The members of the cluster if the responder is a member. Otherwise, the controllers in the responder's
        /// settings.
        package let controllers: [ClusterController]
        /// A random id of the responding process, set by controllers that have no data yet. It shows whether an address
        /// really reaches that process.
        package var process: String?
        /// Why this controller's secret does not allow a cluster without a backup, or nil if it does; see
        /// `ClusterSecret.objection`.
        package var objection: String?
        /// The versions of the peer protocol that a controller needs to work with the responder.
        package var protocols = FormatVersion.peerProtocols

        package init(address: String, state: State, controllers: [ClusterController]) {
            (self.address, self.state, self.controllers) = (address, state, controllers)
        }
    }

    package struct Request: Codable, Sendable, Hashable {
        package let cluster: String
        package let controller: ClusterController
        /// If the cluster already has a member at the caller's address, the id of that member, which the caller
        /// replaces. The leader checks that the member at that address still has this id. Without the check, a delayed
        /// request could remove a member that a later request has added.
        package let replacedID: UInt64?
        /// The random id of the calling process; see `Answer.process`. The leader queries the caller's address and
        /// expects the same id, to verify that the address really reaches the caller.
        package let process: String
    }

    package enum Step: Sendable, Hashable {
        case found
        case join(leader: String, Request)
        case wait(reason: String)
        /// The order cannot succeed with the controller's settings.
        case refuse(reason: String)
    }

    /// Decides whether a controller without data creates a cluster, joins one, or waits.
    ///
    /// - Parameters:
    ///   - own: the controller's description of itself.
    ///   - order: what an operator is waiting for at this moment.
    ///   - answers: the answer from each address that was queried, including the controller's own address.
    ///   - problems: why other addresses have not answered.
    package static func step(
        of own: Answer,
        order: Order?,
        answers: [String: Answer],
        problems: [String: String]
    ) -> Step {
        var clusters: Set<String> = []
        var leader: (term: UInt64, answer: Answer)?
        for (address, answer) in answers where answer.address == address {
            guard address != own.address || answer.process == own.process else {
                return .wait(reason: "another controller runs at \(address): stop it, or correct \"address\"")
            }
            guard FormatVersion.peerProtocols.overlaps(answer.protocols) else {
                return .wait(reason: "\(address) runs an incompatible release: upgrade the older of the two")
            }
            guard case .member(let cluster, let term) = answer.state else { continue }
            clusters.insert(cluster)
            if let term, term >= leader?.term ?? 0 { leader = (term, answer) }
        }
        guard clusters.count <= 1 else {
            return .wait(reason: "the other controllers belong to different clusters: stop those of the old one")
        }
        guard let cluster = clusters.first else {
            return Self.foundingStep(of: own, order: order, answers: answers, problems: problems)
        }
        guard let leader = leader?.answer, let entry = own.controllers.first(where: { $0.address == own.address })
        else {
            return .wait(
                reason: "the cluster has no leader: check that all volumes are mounted, and start a majority of its "
                    + "controllers. If their data is lost, see 'After the loss of a majority' in backups.md"
            )
        }
        let former = leader.controllers.first { $0.address == own.address }
        let request = Request(cluster: cluster, controller: entry, replacedID: former?.id, process: own.process ?? "")
        return .join(leader: leader.address, request)
    }

    /// Decides what a controller without data does if none of the controllers that answered belongs to a cluster.
    private static func foundingStep(
        of own: Answer,
        order: Order?,
        answers: [String: Answer],
        problems: [String: String]
    ) -> Step {
        let list = own.controllers
        guard let order else {
            let causes = list.compactMap { problems[$0.address] }.map { " (\($0))" }.joined()
            return .wait(
                reason: "no cluster answers\(causes). If this controller had data, check that its volume is mounted. "
                    + "Beside \(list[0].address), run 'holdfastd create --from BACKUP' for a restore, "
                    + "or 'holdfastd create' for a new, empty cluster"
            )
        }
        guard own.address == list[0].address else {
            return .refuse(
                reason: "only the first of the \"controllers\" creates a cluster: run this beside \(list[0].address)"
            )
        }
        if let objection = own.objection, order == .newCluster { return .refuse(reason: objection) }
        do { try ClusterDescription.validate(list) } catch {
            return .refuse(reason: "\(error): change \"controllers\"")
        }
        let obstacles = list.compactMap { other -> String? in
            guard let answer = answers[other.address] else {
                return problems[other.address] ?? "\(other.address) is silent"
            }
            guard answer.address == other.address else {
                return "\(other.address) leads to \(answer.address): check DNS"
            }
            guard answer.controllers == list else {
                return "\(other.address) has another list of \"controllers\": give all the same list, in the same order"
            }
            if let objection = answer.objection, order == .newCluster {
                return "\(other.address) refuses, because \(objection)"
            }
            return answer.state == .empty ? nil : "\(other.address) is creating or joining a cluster"
        }
        guard !obstacles.isEmpty else { return .found }
        return .wait(reason: "a new cluster needs all controllers: \(obstacles.joined(separator: "; "))")
    }
}
