extension API {
    package static let listAccounts = APIMethod<NoFields, AccountList>("Account", "List")
    package static let addAccount = APIMethod<NewAccount, AccountDescription>("Account", "Add")
    package static let rotateToken = APIMethod<NewToken, AccountDescription>("Account", "Rotate")
    package static let removeAccount = APIMethod<AccountName, AccountDescription>("Account", "Remove")
}

package struct NewAccount: Codable, Sendable, Hashable {
    package var name: String
    package var role: String
    /// The secret with which the new account logs in. If nil, the call only checks an account that already exists.
    package var token: String?
    /// The names of the models that the account may use. The first one is its default model.
    package var models: [String]?

    package init(name: String, role: String, token: String? = nil, models: [String]? = nil) {
        self.name = name
        self.role = role
        self.token = token
        self.models = models
    }
}

package struct NewToken: Codable, Sendable, Hashable {
    package var name: String
    package var token: String
    /// How long the account's previous token stays valid after the new one is set. If nil, it becomes invalid at once.
    package var keepOldMilliseconds: UInt64?

    /// The largest value of `keepOldMilliseconds`, which is 30 days.
    package static let longestKeepOld: UInt64 = 30 * 86_400_000

    private enum CodingKeys: String, CodingKey {
        case name, token
        case keepOldMilliseconds = "keep-old-ms"
    }

    package init(name: String, token: String, keepOldMilliseconds: UInt64?) {
        self.name = name
        self.token = token
        self.keepOldMilliseconds = keepOldMilliseconds
    }
}

package struct AccountName: Codable, Sendable, Hashable {
    package var name: String

    package init(name: String) {
        self.name = name
    }
}

package struct AccountDescription: Codable, Sendable, Hashable {
    package var account: String
    /// The account's role. Nil in the output of a command that did not find the account or the model.
    package var role: String?
    /// The models that the account may use. Nil for administrators, who can use all models.
    package var models: [ModelDescription]?
    /// Whether the call that returned this description changed the account. Nil in the response to `Account.List`.
    package var changed: Bool?
    /// For how many milliseconds the account's previous token stays valid. Set only in the response to `Account.List`.
    package var oldTokenMilliseconds: UInt64?

    private enum CodingKeys: String, CodingKey {
        case account, role, models, changed
        case oldTokenMilliseconds = "old-token-remaining-ms"
    }

    package init(account: String, role: String? = nil, models: [ModelDescription]? = nil, changed: Bool? = nil) {
        self.account = account
        self.role = role
        self.models = models
        self.changed = changed
    }
}

package struct AccountList: Codable, Sendable, Hashable {
    package var accounts: [AccountDescription]

    package init(accounts: [AccountDescription]) {
        self.accounts = accounts
    }
}
