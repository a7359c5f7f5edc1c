import EngineAgent
import FoundationEssentials
package import HoldfastController
import HoldfastLeases
import HoldfastUtilities

extension ControllerConfiguration {
    /// Builds the cluster's secret from the data directory. The secret leaves out the administrator login tokens that
    /// have been revoked so far, so a cluster that is created from it does not accept them.
    package func currentSecret() throws -> ClusterSecret {
        guard !FirstData(directory: self.dataDirectory).isMissing else {
            throw IdentityError(.missing, "\(self.dataDirectory) has no data: run this on a member of the cluster")
        }
        var secret = try ClusterSecret(of: self.identityFiles)
        let accounts = "\(self.dataDirectory)/accounts.json"
        guard !isMissing(path: accounts) else { return secret }
        guard let data = FileManager.default.contents(atPath: accounts) else {
            throw IdentityError(.inaccessible, "cannot read \(accounts): check the disk, and its owner and permissions")
        }
        secret.applyChanges(in: try JSONDecoder().decode(AccountTable.self, from: data))
        return secret
    }

    /// Returns a warning for each setting about cluster membership that conflicts with the data that this controller
    /// has stored.
    func membershipWarnings() -> [String] {
        var warnings: [String] = []
        if let own = self.ownEntry, let cluster = try? self.identityFiles.readDescription(),
            let member = cluster.controllers.first(where: { $0.id == cluster.controllerID })
        {
            let pairs = [(own.address, member.address), (own.peerAddress, member.peerAddress ?? own.peerAddress)]
            if case (let given?, let known?)? = pairs.first(where: { $0 != $1 }) {
                warnings.append(
                    "the settings give this controller the address \(given), but the cluster knows it as \(known): "
                        + "correct the settings, or see 'Move a controller to another address' in maintenance.md"
                )
            }
        }
        if let problem = self.clusterSecret.flatMap({ self.problem(withSecretAt: $0.path) }) {
            warnings.append("if this controller loses its data, it may be unable to join again: \(problem)")
        }
        if let path = self.clusterSecret?.path, let given = try? ClusterSecret(path: path),
            let current = try? self.currentSecret(), !given.hasSameAdministrators(as: current)
        {
            warnings.append(
                "the secret \(path) has other administrators than the cluster, or lacks a change of them. So a restore could "
                    + "bring back a revoked token: see 'Renew the secret' in maintenance.md"
            )
        }
        return warnings
    }

    /// Checks that the file at `path` is a cluster secret with the same certificate authority as this controller. If
    /// not, returns the problem and its remedy.
    private func problem(withSecretAt path: String) -> String? {
        // If the data directory is damaged, there is nothing to compare. The workers report that damage when they
        // start.
        guard let current = try? ClusterSecret(of: self.identityFiles) else { return nil }
        let remedy = "see 'Renew the secret' in maintenance.md"
        guard let given = try? ClusterSecret(path: path) else { return "\(path) is unreadable or invalid; \(remedy)" }
        return given.hasSameAuthority(as: current) ? nil : "\(path) does not match its CA; \(remedy)"
    }
}
