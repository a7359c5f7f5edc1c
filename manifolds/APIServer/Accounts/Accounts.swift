import HoldfastController
import HoldfastLeases

struct APIAccount: Sendable, Hashable {
    /// The account's name, which is a tag in Juju's notation, such as `user-alice` or `application-mysql`. If the
    /// account belongs to a Juju agent in a model other than the cluster's first model, the tag is followed by a colon
    /// and the name of that model.
    var name: String
    var role: Role
    var tokenHash: String
    /// The numbers of the models that the account can use, beginning with its default model. Administrators can use
    /// every model.
    var models: [UInt64] = [0]
    /// The hash of the account's previous token, which can stay valid for a while after it was replaced.
    var oldTokenHash: String?

    var validHashes: Set<String> { [self.tokenHash, self.oldTokenHash ?? self.tokenHash] }

    var tag: String { String(self.name.prefix { $0 != ":" }) }

    /// Whether a client with this account's token may log in as `tag`. Administrators can act for all of Juju's agents.
    func permitsLogin(as tag: EntityTag) -> Bool {
        tag.description == self.tag || tag.isAgent && self.role == .admin
            || tag.application.map { "application-\($0)" } == self.tag
    }
}

/// All accounts and models of the cluster.
///
/// Each account in the file `cluster.json` is an administrator, unless the replicated table has an entry with the same
/// name. So if all account tokens are lost, an operator can regain access by adding an account to that file.
struct Accounts: Sendable {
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

    /// Replaces the table, and updates the lookup dictionaries for the accounts and models that have changed.
    mutating func update(_ table: AccountTable) {
        let old = exchange(&self.table, with: table)
        for name in Self.changedNames(old.accounts, table.accounts) { self.read(name) }
        for name in Self.changedNames(old.oldTokens, table.oldTokens) { self.read(name) }
        for name in Self.changedNames(old.models, table.models) { self.readModel(name) }
    }

    /// Returns the names whose values were removed, added or changed. The removed names come first, because a new model
    /// can have the UUID of a removed model.
    private static func changedNames<Value: Equatable>(_ old: [String: Value], _ new: [String: Value]) -> [String] {
        old.keys.filter { new[$0] == nil } + new.keys.filter { old[$0] != new[$0] }
    }

    private mutating func read(_ name: String) {
        guard !name.hasPrefix(reservedAccountPrefix) else { return }
        for hash in self.byName.removeValue(forKey: name)?.validHashes ?? [] {
            let others = self.byHash[hash]?.filter { $0.name != name }
            self.byHash[hash] = others == [] ? nil : others
        }
        switch self.table.accounts[name] {
        case .active(let role, let tokenHash, let models):
            self.byName[name] = APIAccount(name: name, role: role, tokenHash: tokenHash, models: models)
            self.byName[name]?.oldTokenHash = self.table.oldTokens[name]?.hash
        case .removedAdministrator: break
        case nil:
            self.byName[name] = self.initial.last { $0.name == name }.map {
                APIAccount(name: name, role: .admin, tokenHash: $0.tokenHash)
            }
        }
        guard let account = self.byName[name] else { return }
        for hash in account.validHashes { self.byHash[hash, default: []].append(account) }
    }

    private mutating func readModel(_ name: String) {
        if let old = self.modelsByName.removeValue(forKey: name) {
            self.modelsByNumber[old.number] = nil
            if self.modelsByName[old.uuid] == old { self.modelsByName[old.uuid] = nil }
        }
        guard let stored = self.table.models[name] else { return }
        let model = Model(name: name, uuid: stored.uuid, number: stored.number, tokensAbove: stored.tokensAbove)
        self.modelsByNumber[model.number] = model
        for key in [name, model.uuid] { self.modelsByName[key] = model }
    }

    /// The models that an account can use, beginning with its default model. Pass `nil` if the client is another
    /// controller, which has no account and can use every model.
    func models(of account: APIAccount?) -> [Model] {
        guard let account, account.role != .admin else {
            return self.modelsByNumber.values.sorted { $0.number < $1.number }
        }
        return account.models.compactMap { self.modelsByNumber[$0] }
    }

    /// Finds a model that the account can use, by its name or UUID. Without a name, returns the default model.
    func model(_ name: String?, of account: APIAccount?) -> Model? {
        guard let account, account.role != .admin else { return self.modelsByName[name ?? self.firstModel.name] }
        // If the default model was removed, do not fall back to another model. The client would not notice that its
        // claims now refer to different leases.
        guard let name else { return account.models.first.flatMap { self.modelsByNumber[$0] } }
        return self.modelsByName[name].flatMap { account.models.contains($0.number) ? $0 : nil }
    }

    /// Returns the accounts that accept this token. The lookup uses the token's hash, so an attacker cannot learn a
    /// valid token by measuring its duration.
    func accounts(token: String) -> [APIAccount] { self.byHash[Account.hash(of: token)] ?? [] }

    /// Returns the tag of the account with this token, or `nil` unless exactly one account has it.
    func tag(ofToken token: String) -> String? {
        let accounts = self.accounts(token: token)
        return accounts.count == 1 ? accounts[0].tag : nil
    }

    /// Returns the command that sets an account, or removes it if `account` is `nil`.
    func command(settingAccount name: String, to account: APIAccount?) -> LeaseCommand {
        let stored = account.map { StoredAccount.active($0.role, tokenHash: $0.tokenHash, models: $0.models) }
        // Without an entry in the table, an administrator of this name in `cluster.json` would be valid again.
        let needsEntry = self.byName[name]?.role == .admin || self.initial.contains { $0.name == name }
        let removed: StoredAccount? = needsEntry ? .removedAdministrator : nil
        return .changeAccount(name, to: stored ?? removed, version: self.table.version)
    }

    /// Returns the command that adds a model, or removes it if `model` is `nil`.
    func command(settingModel name: String, to model: Model?) -> LeaseCommand {
        let stored = model.map { StoredModel(uuid: $0.uuid, number: $0.number, tokensAbove: $0.tokensAbove) }
        return .changeModel(name, to: stored, version: self.table.version)
    }
}
