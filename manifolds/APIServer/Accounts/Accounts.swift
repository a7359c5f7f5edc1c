import ClusterIdentity
import HoldfastResources
import Leases

/// What an account may do. docs/leases/api.md lists the permissions.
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
    /// A tag, such as `user-alice` or `application-mysql`. For an agent outside the first model, a colon and its model follow.
    var name: String
    var role: Role
    var tokenHash: String
    /// The numbers of the models that the account can use, beginning with its default model. Administrators can use all.
    var models: [UInt64] = [0]

    var tag: String { String(self.name.prefix { $0 != ":" }) }

    /// The id of the new controller, if this is the account of a join token.
    var joiningID: UInt64? {
        self.name.hasPrefix(joinAccountPrefix) ? UInt64(self.name.dropFirst(joinAccountPrefix.count)) : nil
    }

    /// The text that `AccountTable` stores for this account. Versions without models ignore an account whose record lists some.
    var record: String {
        "\(self.role.rawValue) \(self.tokenHash)"
            + (self.models == [0] ? "" : " " + self.models.map { "\($0)" }.joined(separator: ","))
    }

    /// Whether a client with this account's token may log in as `tag`. Administrators can act for all of Juju's agents.
    func permitsLogin(as tag: EntityTag) -> Bool {
        tag.description == self.tag || tag.isAgent && self.role == .admin
            || tag.application.map { "application-\($0)" } == self.tag
    }
}

/// All accounts and models of the cluster.
///
/// The accounts in `cluster.json` are administrators, unless the replicated table has a record with the same name. So an operator
/// with access to a controller's files can add an administrator after all tokens were lost.
struct Accounts: Sendable {
    /// The record of a removed administrator. It hides an account with the same name in the `cluster.json` of any controller.
    private static let removed = "removed"

    private(set) var table = AccountTable()
    let initial: [Account]
    let firstModel: Model
    private(set) var byName: [String: APIAccount] = [:]
    private var byHash: [String: [APIAccount]] = [:]
    private var modelsByNumber: [UInt64: Model]
    /// Contains each model under its name and under its UUID.
    private(set) var modelsByName: [String: Model]

    init(initial: [Account], firstModel: Model) {
        (self.initial, self.firstModel) = (initial, firstModel)
        self.modelsByNumber = [0: firstModel]
        self.modelsByName = [firstModel.name: firstModel]
        self.modelsByName[firstModel.uuid] = firstModel
        for account in initial { self.read(account.name) }
    }

    /// Reads the records that have changed.
    mutating func update(_ table: AccountTable) {
        let old = exchange(&self.table, with: table).records
        for name in old.keys where table.records[name] == nil { self.read(name) }
        for (name, record) in table.records where old[name] != record { self.read(name) }
    }

    private mutating func read(_ name: String) {
        let parts = self.table.records[name]?.split(separator: " ").map(String.init) ?? []
        guard !name.hasPrefix(Model.prefix) else {
            return self.readModel(String(name.trimmingPrefix(Model.prefix)), parts)
        }
        if let old = self.byName.removeValue(forKey: name) {
            let others = self.byHash[old.tokenHash]?.filter { $0 != old }
            self.byHash[old.tokenHash] = others == [] ? nil : others
        }
        if parts.isEmpty, let account = self.initial.last(where: { $0.name == name }) {
            self.byName[name] = APIAccount(name: name, role: .admin, tokenHash: account.tokenHash)
        } else if (2...3).contains(parts.count), let role = Role(rawValue: parts[0]) {
            let models = parts.count == 2 ? [0] : parts[2].split(separator: ",").compactMap { UInt64($0) }
            self.byName[name] = APIAccount(name: name, role: role, tokenHash: parts[1], models: models)
        }
        if let account = self.byName[name] { self.byHash[account.tokenHash, default: []].append(account) }
    }

    private mutating func readModel(_ name: String, _ parts: [String]) {
        if let old = self.modelsByName.removeValue(forKey: name) {
            self.modelsByNumber[old.number] = nil
            if self.modelsByName[old.uuid] == old { self.modelsByName[old.uuid] = nil }
        }
        guard parts.count >= 2, let number = UInt64(parts[0]) else { return }
        let model = Model(
            name: name,
            uuid: parts[1],
            number: number,
            tokensAbove: parts.count > 2 ? UInt64(parts[2]) ?? 0 : 0
        )
        self.modelsByNumber[number] = model
        for key in [name, model.uuid] { self.modelsByName[key] = model }
    }

    /// The models that an account can use, beginning with its default model. A controller has no account, and can use all.
    func models(of account: APIAccount?) -> [Model] {
        guard let account, account.role != .admin else {
            return self.modelsByNumber.values.sorted { $0.number < $1.number }
        }
        return account.models.compactMap { self.modelsByNumber[$0] }
    }

    /// Finds a model that the account can use, by its name or UUID. Without a name, returns the default model.
    func model(_ name: String?, of account: APIAccount?) -> Model? {
        guard let account, account.role != .admin else { return self.modelsByName[name ?? self.firstModel.name] }
        // The default never changes, because a client would not notice that it now claims another lease.
        guard let name else { return account.models.first.flatMap { self.modelsByNumber[$0] } }
        return self.modelsByName[name].flatMap { account.models.contains($0.number) ? $0 : nil }
    }

    /// Returns the accounts with this token. The time of the search depends only on the hash, which reveals nothing about tokens.
    func accounts(token: String) -> [APIAccount] { self.byHash[Account.hash(of: token)] ?? [] }

    /// Returns the tag of the account with this token, or `nil` unless exactly one account has it.
    func tag(ofToken token: String) -> String? {
        let accounts = self.accounts(token: token)
        return accounts.count == 1 ? accounts[0].tag : nil
    }

    /// Returns the operation that sets an account, or removes it if `account` is `nil`.
    func operation(setting name: String, to account: APIAccount?) -> LeaseOperation {
        let record = account?.record ?? (self.byName[name]?.role == .admin ? Self.removed : nil)
        return self.table.operation(.random(), setting: name, to: record)
    }
}
