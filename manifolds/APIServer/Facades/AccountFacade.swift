import ClusterIdentity
import HoldfastResources
import JSON
import Leases
import RPC
import RPCServer

extension Facade {
    /// `Account` version 1, with which administrators manage accounts.
    ///
    /// The client chooses the token. So it can repeat a call, and has the token even if it receives no response. An administrator
    /// who rotates their own token receives none, because the change closes the connection.
    static let account = Facade(
        name: "Account",
        version: 1,
        audience: .users,
        role: .admin,
        methods: [
            "List": .task(.scan) { call async throws(RPCFailure) in
                _ = try Fields(call.parameters, knowing: [])
                let accounts = try await call.currentAccounts()
                return .value([
                    "accounts": .array(
                        accounts.byName.values.sorted { $0.name < $1.name }.map { .object(accounts.json($0)) }
                    )
                ])
            },
            "Add": .task { call async throws(RPCFailure) in
                let fields = try Fields(call.parameters, knowing: ["name", "role", "token", "models"])
                guard let role = Role(rawValue: try fields.requiredText("role", bytes: 1...64)) else {
                    throw .notValid("\"role\" must be user, agent, operator or admin")
                }
                let tag = try fields.accountName(fields.requiredText("name", bytes: 1...128), isAgent: role == .agent)
                guard !tag.hasPrefix(joinAccountPrefix) else {
                    throw .notValid("names such as \(tag) are reserved for join tokens")
                }
                let hash = fields.raw("token") == nil ? nil : try fields.tokenHash()
                return try await call.changeAccount("add") { accounts throws(RPCFailure) in
                    let models = try fields.models(for: role, in: accounts)
                    let name = role == .agent && models[0].number != 0 ? "\(tag):\(models[0].name)" : tag
                    // An account whose models were all removed can be declared again.
                    guard let old = accounts.byName[name], !accounts.models(of: old).isEmpty else {
                        return (
                            name,
                            APIAccount(
                                name: name,
                                role: role,
                                tokenHash: try fields.tokenHash(),
                                models: models.map(\.number)
                            )
                        )
                    }
                    let remedy: String? =
                        if old.role != role {
                            "with another role (\(old.role.rawValue)): remove it first"
                        } else if old.models.first != models[0].number {
                            "with another default model (\(accounts.model(nil, of: old)?.name ?? "removed")): remove it first"
                        } else if !models.allSatisfy(accounts.models(of: old).contains) {
                            "with other models: use 'holdfast model grant'"
                        } else if hash ?? old.tokenHash != old.tokenHash {
                            "with another token: rotate its token, or remove it first"
                        } else { nil }
                    if let remedy {
                        throw RPCFailure(code: "already exists", message: "\(name) already exists \(remedy)")
                    }
                    return (name, old)
                }
            },
            "Rotate": .task { call async throws(RPCFailure) in
                let fields = try Fields(call.parameters, knowing: ["name", "token"])
                let hash = try fields.tokenHash()
                return try await call.changeAccount("rotate the token of") { accounts throws(RPCFailure) in
                    var account = try fields.account(in: accounts)
                    account.tokenHash = hash
                    return (account.name, account)
                }
            },
            "Remove": .task { call async throws(RPCFailure) in
                let fields = try Fields(call.parameters, knowing: ["name"])
                return try await call.changeAccount("remove") { accounts throws(RPCFailure) in
                    let name = try fields.account(in: accounts).name
                    guard name != call.client.account?.name else {
                        throw .notValid("an administrator cannot remove its own account: use another administrator's")
                    }
                    return (name, nil)
                }
            },
        ]
    )
}

extension FacadeCall {
    /// Returns the accounts with all changes that were complete before this call. Throws if the caller's token is no longer valid.
    func currentAccounts() async throws(RPCFailure) -> Accounts {
        self.services.accounts.update(try await self.services.currentState().accounts)
        let accounts = self.services.accounts.current
        guard let own = self.client.account, accounts.byName[own.name] == own else { throw .permissionDenied }
        return accounts
    }

    /// Sets or removes the account that `change` returns. Calls `change` again if another client has changed the accounts first.
    /// So an administrator remains even if two of them try to remove each other.
    ///
    /// - Parameter verb: describes the change in the audit log.
    @discardableResult
    func changeAccount(
        _ verb: String,
        _ change: (Accounts) throws(RPCFailure) -> (name: String, new: APIAccount?)
    )
        async throws(RPCFailure) -> RPCResult
    {
        try await self.changeRecord { accounts throws(RPCFailure) in
            let (name, new) = try change(accounts)
            let models =
                new?.models ?? [0] == [0] ? "" : " of \(accounts.models(of: new).map(\.name).joined(separator: ", "))"
            return RecordChange(
                command: accounts.byName[name] == new ? nil : accounts.command(settingAccount: name, to: new),
                action: "\(verb) \(name)\(new.map { " (\($0.role.rawValue)\(models))" } ?? "")",
                response: new.map(accounts.json) ?? ["account": .string(name)]
            )
        }
    }

    /// A change of one account or model.
    struct RecordChange {
        /// Nil if there is nothing to change.
        var command: LeaseCommand?
        /// Describes the change in the audit log.
        var action: String
        var response: JSONObject
    }

    /// Applies a change, and adds `changed` to its response. Calls `plan` again if another client has changed the table first.
    func changeRecord(_ plan: (Accounts) throws(RPCFailure) -> RecordChange) async throws(RPCFailure) -> RPCResult {
        for _ in 1...100 {
            let accounts = try await self.currentAccounts()
            var change = try plan(accounts)
            change.response["changed"] = .bool(change.command != nil)
            let result = RPCResult.value(.object(change.response))
            guard let command = change.command else { return result }
            guard accounts.table.hasSpace(for: command) else {
                throw RPCFailure(
                    code: RPCFailure.quotaCode,
                    message: "there are \(LeaseLimits.accounts) accounts and models: remove some"
                )
            }
            let operation = LeaseOperation(id: .random(), notAfter: .zero, command: command)
            let outcome = await withCheckedContinuation { continuation in
                self.services.perform(
                    LeaseCall(operations: [operation], timeout: .seconds(5)) { continuation.resume(returning: $1[0]) }
                )
            }
            let action = "requested to \(change.action)"
            switch outcome {
            case .applied(.notHeld, _): continue
            case .applied(.accountChanged, _):
                self.services.audit.record(.accountChanged, self.client, "\(action): applied")
                _ = try? await self.currentAccounts()
                return result
            case .rejected(let rejection): throw .tryAgain(rejection)
            case .applied, .unknown:
                self.services.audit.record(.accountChanged, self.client, "\(action): outcome unknown")
                throw .tryAgain("the outcome is unknown", retryAfter: nil)
            }
        }
        throw .tryAgain("other clients change the accounts too often", retryAfter: 1_000)
    }
}

extension Accounts {
    fileprivate func json(_ account: APIAccount) -> JSONObject {
        var json: JSONObject = ["account": .string(account.name), "role": .string(account.role.rawValue)]
        if account.role != .admin { json["models"] = .array(self.models(of: account).map { .object($0.json) }) }
        return json
    }
}

extension Fields {
    /// Returns the models in the field `models`, by default the first model.
    fileprivate func models(for role: Role, in accounts: Accounts) throws(RPCFailure) -> [Model] {
        guard self.raw("models") ?? [] != [] else { return [accounts.firstModel] }
        guard role != .admin else { throw .notValid("administrators can use all models: name none") }
        return try self.list("models", atMost: role == .agent ? 1 : Model.grantLimit).map { name throws(RPCFailure) in
            guard let model = accounts.modelsByName[name.string ?? ""] else { throw .unknownModel(name.string ?? "") }
            return model
        }
    }

    /// Returns the tag for a name, which can be a tag or a short name such as `alice`, `mysql` or `mysql/0`.
    fileprivate func accountName(_ name: String, isAgent: Bool) throws(RPCFailure) -> String {
        let prefix = isAgent ? name.contains("/") ? "unit-" : "application-" : "user-"
        let kinds: [EntityTag.Kind] = isAgent ? [.unit, .application] : [.user]
        let tags = [name, prefix + (isAgent ? name.replacing("/", with: "-") : name)].compactMap(EntityTag.init)
        // The holders of a user called `user-a` could not be distinguished from those of the user `a`.
        guard let tag = tags.first(where: { kinds.contains($0.kind) }), !tag.description.hasPrefix("user-user-") else {
            throw .notValid(
                isAgent
                    ? "the name of an agent must be an application or a unit, such as mysql or mysql/0"
                    : "the name must consist of letters, digits and .-+@"
            )
        }
        return tag.description
    }

    func account(in accounts: Accounts) throws(RPCFailure) -> APIAccount {
        let name = try self.requiredText("name", bytes: 1...256)
        let (short, model) = (String(name.prefix { $0 != ":" }), String(name.drop { $0 != ":" }))
        let tags = [false, true].compactMap { try? self.accountName(short, isAgent: $0) }
        let found = tags.compactMap { accounts.byName[$0 + model] }
        if found.isEmpty, model.isEmpty, let agent = accounts.byName.values.first(where: { tags.contains($0.tag) }) {
            throw RPCFailure(
                code: "not found",
                message: "there is no account \(name) in the first model: for another one, write \(agent.name)"
            )
        }
        guard found.count < 2 else { throw .notValid("use the full name: \(found[0].name) or \(found[1].name)") }
        guard let account = found.first else {
            throw RPCFailure(
                code: "not found",
                message: "there is no account \(name): 'holdfast account list' shows all"
            )
        }
        return account
    }

    fileprivate func tokenHash() throws(RPCFailure) -> String {
        let token = try self.requiredText("token", bytes: 64...64)
        guard token.allSatisfy(\.isHexDigit) else { throw .notValid("\"token\" must be 64 random hexadecimal digits") }
        return Account.hash(of: token)
    }
}
