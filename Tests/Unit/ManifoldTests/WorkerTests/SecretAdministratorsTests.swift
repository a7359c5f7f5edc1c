import FoundationEssentials
import HoldfastController
import HoldfastLeases
import Testing
import holdfastd

@Suite struct SecretAdministratorsTests {
    private static func administrator(_ hash: String) -> StoredAccount { .active(.admin, tokenHash: hash, models: [0]) }
    private static let user = StoredAccount.active(.user, tokenHash: "user", models: [0])

    /// The tables of one cluster, by version. Its `cluster.json` lists `user-admin` with the hash `first`.
    private static let history: [[String: StoredAccount]] = [
        [:],
        ["user-bob": Self.administrator("bob")],
        ["user-bob": Self.administrator("bob"), "user-admin": Self.administrator("second")],
        ["user-bob": .removedAdministrator, "user-admin": Self.administrator("second")],
        ["user-bob": Self.user, "user-admin": Self.administrator("third")],
        ["user-admin": Self.administrator("third")],
        ["user-eve": Self.administrator("eve"), "user-admin": .removedAdministrator],
    ]
    /// The hashes of the valid administrators, by version.
    private static let valid: [Set<String>] = [
        ["first"], ["first", "bob"], ["second", "bob"], ["second"], ["third"], ["third"], ["eve"],
    ]

    private func backup(version: Int) -> LeaseState {
        var state = LeaseState()
        state.updateRestoredAccounts(Self.history[version], version: UInt64(version))
        return state
    }

    private func secret(version: Int) throws -> ClusterSecret {
        var secret = try ClusterSecret(administratorToken: "")
        secret.accounts = [Account(name: "user-admin", tokenHash: "first")]
        secret.applyChanges(in: self.backup(version: version).accounts)
        return secret
    }

    /// Returns the restored state, and the hashes of its administrators. They include those in `cluster.json`, which a
    /// controller accepts until it has loaded the table.
    private func restore(_ backup: LeaseState, with secret: ClusterSecret) -> (LeaseState, Set<String>) {
        var (state, secret) = (backup, secret)
        secret.mergeAdministrators(into: &state)
        let stored = state.accounts.accounts.values.compactMap {
            if case .active(.admin, let hash, _) = $0 { hash } else { nil }
        }
        return (state, Set(stored + secret.accounts.map(\.tokenHash)))
    }

    @Test(
        "a restored cluster has the administrators of the newer of the secret and the backup",
        arguments: 0...6,
        0...6
    )
    func newerWins(secret: Int, backup: Int) throws {
        let (restored, hashes) = self.restore(self.backup(version: backup), with: try self.secret(version: secret))
        #expect(hashes == Self.valid[max(secret, backup)])
        // Restore a backup of the restored cluster, with an even older secret.
        #expect(self.restore(restored, with: try self.secret(version: 0)).1 == hashes)
    }

    @Test("the rotations and removals of the backup win over a secret without a version")
    func olderSecret() throws {
        var secret = try self.secret(version: 2)
        secret.accountChanges = nil
        #expect(self.restore(self.backup(version: 4), with: secret).1 == ["third"])
    }
}
