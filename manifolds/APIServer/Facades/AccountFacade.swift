import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

extension Facade {
    /// `Account` version 1, with which administrators manage accounts.
    ///
    /// The client, not the server, chooses each new account token. So the client can repeat a call, and has the token
    /// even if the response is lost. An administrator who rotates their own token receives no response, because the
    /// change closes the connection.
    static let account = Facade(
        name: "Account",
        version: 1,
        audience: .users,
        role: .admin,
        typedMethods: [
            .task(API.listAccounts, kind: .scan) { call, _ async throws(RPCFailure) in
                let accounts = try await call.currentAccounts()
                let now = call.services.raft.current?.read { $0.currentTime.milliseconds } ?? 0
                let descriptions = accounts.byName.values.sorted { $0.name < $1.name }.map { account in
                    var description = accounts.describe(account)
                    if account.validHashes.count > 1, let end = accounts.table.oldTokens[account.name]?.end {
                        description.oldTokenMilliseconds = end - min(now, end)
                    }
                    return description
                }
                return AccountList(accounts: descriptions)
            },
            .task(API.addAccount) { call, request async throws(RPCFailure) in
                guard let role = Role(rawValue: request.role) else {
                    throw .notValid("\"role\" must be user, agent, operator or admin")
                }
                guard request.name.utf8.count <= 128 else { throw .notValid("\"name\" must have at most 128 bytes") }
                let tag = try Accounts.tag(of: request.name, isAgent: role == .agent)
                guard !tag.hasPrefix(reservedAccountPrefix) else {
                    throw .notValid("names such as \(tag) are reserved: choose another one")
                }
                let hash = try request.token.map(Accounts.hash)
                return try await call.changeAccount("add") { accounts throws(RPCFailure) in
                    let models = try accounts.models(named: request.models ?? [], for: role)
                    let name = role == .agent && models[0].number != 0 ? "\(tag):\(models[0].name)" : tag
                    // If all models of an existing account were removed, treat the account as new, so that it can be
                    // added again.
                    guard let old = accounts.byName[name], !accounts.models(of: old).isEmpty else {
                        guard let hash else { throw .notValid("\"token\" is required") }
                        return (name, APIAccount(name: name, role: role, tokenHash: hash, models: models.map(\.number)))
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
            .task(API.rotateToken) { call, request async throws(RPCFailure) in
                let hash = try Accounts.hash(ofToken: request.token)
                guard (1...NewToken.longestKeepOld).contains(request.keepOldMilliseconds ?? 1) else {
                    throw .notValid("\"keep-old-ms\" must be 1 to \(NewToken.longestKeepOld)")
                }
                return try await call.changeRecord(\.changed) { accounts throws(RPCFailure) in
                    let account = try accounts.account(named: request.name)
                    let kept = request.keepOldMilliseconds.map { ", and to keep the old one for \($0) ms" } ?? ""
                    return FacadeCall.RecordChange(
                        command: try accounts.rotation(
                            of: account,
                            to: hash,
                            keepingOldFor: request.keepOldMilliseconds
                        ),
                        action: "rotate the token of \(account.name)\(accounts.rights(of: account))\(kept)",
                        response: accounts.describe(account)
                    )
                }
            },
            .task(API.removeAccount) { call, request async throws(RPCFailure) in
                try await call.changeAccount("remove") { accounts throws(RPCFailure) in
                    let name = try accounts.account(named: request.name).name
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
    /// Returns the accounts with all changes that were complete before this call. Throws if the caller's token is no
    /// longer valid.
    func currentAccounts() async throws(RPCFailure) -> Accounts {
        self.services.accounts.update(try await self.services.currentState().accounts)
        let accounts = self.services.accounts.current
        guard let own = self.client.account, accounts.byName[own.name] == own else { throw .permissionDenied }
        return accounts
    }

    /// Sets or removes the account that `change` returns. Calls `change` again if another client has changed the
    /// accounts first. So if two administrators try to remove each other at the same time, only one of them succeeds.
    ///
    /// - Parameter verb: describes the change in the audit log.
    @discardableResult
    func changeAccount(
        _ verb: String,
        _ change: (Accounts) throws(RPCFailure) -> (name: String, new: APIAccount?)
    )
        async throws(RPCFailure) -> AccountDescription
    {
        try await self.changeRecord(\.changed) { accounts throws(RPCFailure) in
            let (name, new) = try change(accounts)
            return RecordChange(
                command: accounts.byName[name] == new ? nil : accounts.command(settingAccount: name, to: new),
                action: "\(verb) \(name)\(new.map(accounts.rights) ?? "")",
                response: new.map(accounts.describe)
                    ?? AccountDescription(account: name, role: accounts.byName[name]?.role.rawValue)
            )
        }
    }

    /// A change of one account or model.
    struct RecordChange<Response> {
        /// The command that makes the change. `nil` if there is nothing to change.
        var command: LeaseCommand?
        /// Describes the change in the audit log.
        var action: String
        var response: Response
    }

    /// Applies the change of an account or model that `plan` returns, and sets the field `changed` of the response.
    /// Calls `plan` again if another client has changed the accounts or models in the meantime.
    func changeRecord<Response>(
        _ changed: WritableKeyPath<Response, Bool?>,
        _ plan: (Accounts) throws(RPCFailure) -> RecordChange<Response>
    ) async throws(RPCFailure) -> Response {
        for _ in 1...100 {
            let accounts = try await self.currentAccounts()
            var change = try plan(accounts)
            change.response[keyPath: changed] = change.command != nil
            guard let command = change.command else { return change.response }
            guard accounts.table.hasSpace(for: command) else {
                throw RPCFailure(
                    code: RPCFailure.quotaCode,
                    message: "there are \(LeaseLimits.accounts) accounts and models: remove some"
                )
            }
            let action = "requested to \(change.action)"
            switch await self.services.apply(command) {
            case .applied(.notHeld, _): continue
            case .applied(.accountChanged, _):
                self.services.audit.record(.accountChanged, self.client, "\(action): applied")
                _ = try? await self.currentAccounts()
                return change.response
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
    /// Returns the command that gives an account the token with this hash, or nil if there is nothing to change.
    ///
    /// - Parameter milliseconds: how long the current token stays valid. With `nil`, all previous tokens become invalid
    ///   immediately.
    fileprivate func rotation(of account: APIAccount, to hash: String, keepingOldFor milliseconds: UInt64?)
        throws(RPCFailure) -> LeaseCommand?
    {
        let hasOldToken = account.validHashes.count > 1
        func keepingCurrentToken(for milliseconds: UInt64) -> LeaseCommand {
            let stored = StoredAccount.active(account.role, tokenHash: hash, models: account.models)
            return .rotateToken(
                account.name,
                to: stored,
                oldHash: account.tokenHash,
                milliseconds: milliseconds,
                version: self.table.version
            )
        }
        guard hash != account.tokenHash else {
            // The account already has the requested token, so usually there is nothing to change. But if its previous
            // token is still valid and the caller has not asked to keep that token, make it invalid now.
            return hasOldToken && milliseconds == nil ? keepingCurrentToken(for: 0) : nil
        }
        guard let milliseconds else {
            var changed = account
            changed.tokenHash = hash
            return self.command(settingAccount: account.name, to: changed)
        }
        // Reject the change while a previous token is still valid. An account can keep only one previous token, so the
        // change would invalidate that token early, and disconnect the clients that still use it.
        guard !hasOldToken else {
            throw .notValid(
                "the previous token of \(account.name) is still valid, and an account can keep only one old token:"
                    + " wait until that token expires, or revoke it now with 'account rotate --token-file' and the current token"
            )
        }
        return keepingCurrentToken(for: milliseconds)
    }

    /// Describes the role and the models of an account for the audit log.
    fileprivate func rights(of account: APIAccount) -> String {
        let models = account.models == [0] ? "" : " of \(self.models(of: account).map(\.name).joined(separator: ", "))"
        return " (\(account.role.rawValue)\(models))"
    }

    fileprivate func describe(_ account: APIAccount) -> AccountDescription {
        let models = account.role == .admin ? nil : self.models(of: account).map(ModelDescription.init)
        return AccountDescription(account: account.name, role: account.role.rawValue, models: models)
    }

    /// Returns the models with these names, or the first model if there are no names.
    fileprivate func models(named names: [String], for role: Role) throws(RPCFailure) -> [Model] {
        guard !names.isEmpty else { return [self.firstModel] }
        guard role != .admin else { throw .notValid("administrators can use all models: name none") }
        let limit = role == .agent ? 1 : Model.grantLimit
        guard names.count <= limit else {
            throw .notValid("\"models\" must have at most \(limit) items, not \(names.count)")
        }
        return try names.map { name throws(RPCFailure) in
            guard let model = self.modelsByName[name] else { throw .unknownModel(name) }
            return model
        }
    }

    /// Returns the tag for a name, which can be a tag or a short name such as `alice`, `mysql` or `mysql/0`.
    fileprivate static func tag(of name: String, isAgent: Bool) throws(RPCFailure) -> String {
        let prefix = isAgent ? name.contains("/") ? "unit-" : "application-" : "user-"
        let kinds: [EntityTag.Kind] = isAgent ? [.unit, .application] : [.user]
        let tags = [name, prefix + (isAgent ? name.replacing("/", with: "-") : name)].compactMap(EntityTag.init)
        // Reject a user called `user-a`, because its holder names could be confused with those of the user `a`, whose
        // tag is `user-a`.
        guard let tag = tags.first(where: { kinds.contains($0.kind) }), !tag.description.hasPrefix("user-user-") else {
            throw .notValid(
                isAgent
                    ? "the name of an agent must be an application or a unit, such as mysql or mysql/0"
                    : "the name must consist of letters, digits and .-+@"
            )
        }
        return tag.description
    }

    func account(named name: String) throws(RPCFailure) -> APIAccount {
        let (short, model) = (String(name.prefix { $0 != ":" }), String(name.drop { $0 != ":" }))
        let tags = [false, true].compactMap { try? Self.tag(of: short, isAgent: $0) }
        let found = tags.compactMap { self.byName[$0 + model] }
        if found.isEmpty, model.isEmpty, let agent = self.byName.values.first(where: { tags.contains($0.tag) }) {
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

    fileprivate static func hash(ofToken token: String) throws(RPCFailure) -> String {
        guard token.utf8.count == 64, token.allSatisfy(\.isHexDigit) else {
            throw .notValid("\"token\" must be 64 random hexadecimal digits")
        }
        return Account.hash(of: token)
    }
}

extension APIServices {
    /// Replicates a change of the accounts or models.
    func apply(_ command: LeaseCommand) async -> OperationOutcome {
        let operation = LeaseOperation(id: .random(), notAfter: .zero, command: command)
        return await withCheckedContinuation { continuation in
            self.perform(
                LeaseCall(operations: [operation], timeout: .seconds(5)) { continuation.resume(returning: $1[0]) }
            )
        }
    }
}
