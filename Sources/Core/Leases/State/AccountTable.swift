/// What an account may do. docs/leases/api.md lists the permissions.
package enum Role: String, Sendable, CaseIterable, Codable {
    /// A Juju application or one of its units.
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
    /// Hides an administrator with the same name in the `cluster.json` of any controller. Under a reserved name, it
    /// records that an administrator has removed the controller at an address.
    case removedAdministrator
}

package struct StoredModel: Sendable, Hashable, Codable {
    /// The model in the keys of its leases.
    package var uuid: String
    /// Identifies the model in grants. The first model has 0. A number is never used again, so old grants do not apply to a new model.
    package var number: UInt64
    /// Tenures up to this token belong to a removed model with the same UUID.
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

    package init() {}

    var count: Int { self.accounts.count + self.models.count }

    /// Returns false if a command would add an account or a model to a full table.
    package func hasSpace(for command: LeaseCommand) -> Bool {
        guard self.count >= LeaseLimits.accounts else { return true }
        return switch command {
        case .changeAccount(let name, .some, _): self.accounts[name] != nil
        case .changeModel(let name, .some, _): self.models[name] != nil
        default: true
        }
    }

    /// Only ASCII is allowed in names, because the comparison of other strings can differ between versions of Swift.
    static func isValid(name: String) -> Bool {
        name.utf8.allSatisfy { $0 < 0x80 } && LeaseLimits.violation(of: name, as: "name") == nil
    }
}
