import FoundationEssentials
package import HoldfastClusterIdentity
import HoldfastLeases

extension ControllerConfiguration {
    /// Reads the cluster's secret from the data directory. A founding with it does not bring back a token that was revoked so far.
    package func currentSecret() throws -> ClusterSecret {
        guard !FirstData(directory: self.dataDirectory).isMissing else {
            throw IdentityError(.missing, "\(self.dataDirectory) has no data: run this on a member of the cluster")
        }
        var secret = try ClusterSecret(of: self.identityFiles)
        guard let data = FileManager.default.contents(atPath: "\(self.dataDirectory)/accounts.json") else {
            return secret
        }
        for (name, account) in try JSONDecoder().decode(AccountTable.self, from: data).accounts.sorted(by: {
            $0.key < $1.key
        }) {
            secret.accounts.removeAll { $0.name == name }
            if case .active(.admin, let hash, _) = account {
                secret.accounts.append(Account(name: name, tokenHash: hash))
            }
        }
        return secret
    }

    /// Returns the problem and its remedy if the file is not a secret with this controller's authority.
    func problem(withSecretAt path: String) -> String? {
        // If the data directory is damaged, there is nothing to compare. The workers report that damage when they start.
        guard let current = try? ClusterSecret(of: self.identityFiles) else { return nil }
        let remedy = "see 'Renew the secret' in containers.md"
        guard let given = try? ClusterSecret(path: path) else { return "\(path) is unreadable or invalid; \(remedy)" }
        return given.hasSameAuthority(as: current) ? nil : "\(path) does not match its authority; \(remedy)"
    }
}
