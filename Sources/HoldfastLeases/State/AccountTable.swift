/// What an account may do. docs/leases/api.md lists the permissions.
package enum Role: String, Sendable, CaseIterable, Codable {
    /// The role for a Juju application or one of its units.
    case agent
    case user
    case `operator`
    case admin

    /// Whether this role has all permissions of `other`. The order of the cases decides this.
    package func includes(_ other: Role) -> Bool { Self.allCases.drop { $0 != other }.contains(self) }
}

package enum StoredAccount: Sendable, Hashable, Codable {
    /// `models` are the numbers of the models that the account can use, beginning with its default model.
    case active(Role, tokenHash: String, models: [UInt64])
    /// Marks an administrator as removed. A controller's `cluster.json` may still list the administrator, and this
    /// record overrides that file.
    ///
    /// The case has a second use. Stored under a reserved name that is derived from an address, it records that the
    /// controller at that address was removed from the cluster.
    case removedAdministrator

    var tokenHash: String? { if case .active(_, let hash, _) = self { hash } else { nil } }
}

/// The previous secret token of an account. After the token was replaced by a rotation, it stays valid until `end`.
package struct OldToken: Sendable, Hashable, Codable {
    package var hash: String
    /// The global time in milliseconds after which the token is removed.
    package var end: UInt64
}

package struct StoredModel: Sendable, Hashable, Codable {
    /// The UUID that identifies the model in the keys of its leases.
    package var uuid: String
    /// Identifies the model in the `models` of an account. The first model has the number 0. A number is never used
    /// again, so access to a removed model does not apply to a new model.
    package var number: UInt64
    /// The last fencing token that was issued before this model was created. Histories and watches of this model show
    /// only grants with larger tokens. This hides the grants of an earlier, removed model that had the same UUID.
    package var tokensAbove: UInt64

    package init(uuid: String, number: UInt64, tokensAbove: UInt64) {
        self.uuid = uuid
        self.number = number
        self.tokensAbove = tokensAbove
    }
}

/// The accounts and models in the replicated state. The API server decides which changes are allowed.
package struct AccountTable: Sendable, Hashable, Codable {
    /// How often the table was changed.
    package internal(set) var version: UInt64 = 0
    package internal(set) var accounts: [String: StoredAccount] = [:]
    package internal(set) var models: [String: StoredModel] = [:]
    /// The previous secret tokens that are still valid after a rotation, by account name.
    package internal(set) var oldTokens: [String: OldToken] = [:]

    package init() {}

    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        self.version = try fields.decode(UInt64.self, forKey: .version)
        self.accounts = try fields.decode([String: StoredAccount].self, forKey: .accounts)
        self.models = try fields.decode([String: StoredModel].self, forKey: .models)
        // This field is optional, because release 0.8 saved the table without it.
        self.oldTokens = try fields.decodeIfPresent([String: OldToken].self, forKey: .oldTokens) ?? [:]
    }

    /// Sets or removes an account. If that changes the account's secret token, a previous token that was still valid
    /// after a rotation becomes invalid too.
    mutating func setAccount(_ name: String, to account: StoredAccount?) {
        let keepsToken = self.accounts[name]?.tokenHash.map { account?.tokenHash?.hasSameBytes(as: $0) == true }
        if keepsToken != true { self.oldTokens[name] = nil }
        self.accounts[name] = account
    }

    mutating func removeOldTokens(endedBefore now: UInt64) {
        guard self.oldTokens.values.contains(where: { $0.end < now }) else { return }
        self.oldTokens = self.oldTokens.filter { $0.value.end >= now }
        self.version += 1
    }

    var count: Int { self.accounts.count + self.models.count }

    /// Returns false if a command would add an account or a model to a full table.
    package func hasSpace(for command: LeaseCommand) -> Bool {
        guard self.count >= LeaseLimits.accounts else { return true }
        return switch command {
        case .changeAccount(let name, .some, _), .rotateToken(let name, _, _, _, _): self.accounts[name] != nil
        case .changeModel(let name, .some, _): self.models[name] != nil
        default: true
        }
    }

    /// Only ASCII is allowed in names, because the comparison of other strings can differ between versions of Swift.
    static func isValid(name: String) -> Bool {
        name.utf8.allSatisfy { $0 < 0x80 } && LeaseLimits.violation(of: name, as: "name") == nil
    }
}
