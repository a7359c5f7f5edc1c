import FoundationEssentials
package import HoldfastClusterIdentity
import HoldfastLeases

extension ControllerConfiguration {
    /// Reads the cluster's secret from the data directory. A founding with it does not bring back a token that was revoked so far.
    package func currentSecret() throws -> ClusterSecret {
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
}
