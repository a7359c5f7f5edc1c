import ClusterIdentity
import HoldfastResources
import Leases

/// What an account may do. docs/api.md lists the permissions.
enum Role: String, Sendable, CaseIterable {
    /// A Juju application or one of its units.
    case agent
    case user
    case `operator`
    case admin

    /// Whether this role has all permissions of `other`. The order of the cases decides this.
    func includes(_ other: Role) -> Bool { Self.allCases.drop { $0 != other }.contains(self) }
}

struct APIAccount: Sendable, Hashable {
    /// A tag, such as `user-alice` or `application-mysql`.
    var name: String
    var role: Role
    var tokenHash: String

    /// The id of the new controller, if this is the account of a join token.
    var joiningID: UInt64? {
        self.name.hasPrefix(joinAccountPrefix) ? UInt64(self.name.dropFirst(joinAccountPrefix.count)) : nil
    }

    /// The text that `AccountTable` stores for this account.
    var record: String { "\(self.role.rawValue) \(self.tokenHash)" }

    /// Whether a client with this account's token may log in as `tag`. Administrators can act for all of Juju's agents.
    func permitsLogin(as tag: EntityTag) -> Bool {
        tag.description == self.name || tag.isAgent && self.role == .admin
            || tag.application.map { "application-\($0)" } == self.name
    }
}

/// All accounts of the cluster.
///
/// The accounts in `cluster.json` are administrators, unless the replicated table has a record with the same name. So an operator
/// with access to a controller's files can add an administrator after all tokens were lost.
struct Accounts: Sendable {
    /// The record of a removed administrator. It hides an account with the same name in the `cluster.json` of any controller.
    private static let removed = "removed"

    let table: AccountTable
    let initial: [Account]
    private(set) var byName: [String: APIAccount] = [:]
    private let byHash: [String: [APIAccount]]

    init(_ table: AccountTable, initial: [Account]) {
        self.table = table
        self.initial = initial
        for account in initial where table.records[account.name] == nil {
            self.byName[account.name] = APIAccount(name: account.name, role: .admin, tokenHash: account.tokenHash)
        }
        for (name, record) in table.records {
            let parts = record.split(separator: " ").map(String.init)
            guard parts.count == 2, let role = Role(rawValue: parts[0]) else { continue }
            self.byName[name] = APIAccount(name: name, role: role, tokenHash: parts[1])
        }
        self.byHash = Dictionary(grouping: self.byName.values, by: \.tokenHash)
    }

    /// Returns the accounts with this token. The time of the search depends only on the hash, which reveals nothing about tokens.
    func accounts(token: String) -> [APIAccount] { self.byHash[Account.hash(of: token)] ?? [] }

    /// Returns the operation that sets an account, or removes it if `account` is `nil`.
    func operation(setting name: String, to account: APIAccount?) -> LeaseOperation {
        let record = account?.record ?? (self.byName[name]?.role == .admin ? Self.removed : nil)
        return self.table.operation(.random(), setting: name, to: record)
    }
}
