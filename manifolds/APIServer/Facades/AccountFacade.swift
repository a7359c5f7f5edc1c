import ClusterIdentity
import HoldfastResources
import JSON
import Leases
import RPC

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
                let accounts = try await call.currentAccounts().byName.values.sorted { $0.name < $1.name }
                return .value(["accounts": .array(accounts.map(\.json))])
            },
            "Add": .task { call async throws(RPCFailure) in
                let fields = try Fields(call.parameters, knowing: ["name", "role", "token"])
                guard let role = Role(rawValue: try fields.requiredText("role", bytes: 1...64)) else {
                    throw .notValid("\"role\" must be user, agent, operator or admin")
                }
                let new = APIAccount(
                    name: try fields.accountName(isAgent: role == .agent),
                    role: role,
                    tokenHash: try fields.tokenHash()
                )
                guard !new.name.hasPrefix(joinAccountPrefix) else {
                    throw .notValid("names such as \(new.name) are reserved for join tokens")
                }
                return try await call.changeAccount("add") { accounts throws(RPCFailure) in
                    guard accounts.byName[new.name] ?? new == new else {
                        throw RPCFailure(
                            code: "already exists",
                            message: "\(new.name) already exists: rotate its token, or remove it first"
                        )
                    }
                    guard accounts.table.records.count < LeaseLimits.accounts else {
                        throw RPCFailure(
                            code: RPCFailure.quotaCode,
                            message: "there are \(LeaseLimits.accounts) accounts: remove some"
                        )
                    }
                    return (new.name, new)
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
        for _ in 1...100 {
            let accounts = try await self.currentAccounts()
            let (name, new) = try change(accounts)
            let result = RPCResult.value(new?.json ?? ["account": .string(name)])
            guard accounts.byName[name] != new else { return result }
            if accounts.table.version == 0, let id = self.services.currentIdentity.value.possiblyOlderControllers.first
            {
                throw RPCFailure(
                    code: "refused",
                    message:
                        "controller \(id) may have a version without accounts: upgrade and start it, or run 'holdfast cluster remove \(id)'"
                )
            }
            let outcome = await withCheckedContinuation { continuation in
                let operation = accounts.operation(setting: name, to: new)
                self.services.perform(
                    LeaseCall(operations: [operation], timeout: .seconds(5)) { continuation.resume(returning: $1[0]) }
                )
            }
            let action = "requested to \(verb) \(name)\(new.map { " (\($0.role.rawValue))" } ?? "")"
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

extension APIAccount {
    fileprivate var json: JSONValue { ["account": .string(self.name), "role": .string(self.role.rawValue)] }
}

extension Fields {
    /// Returns the tag for the field `name`, which can be a tag or a short name such as `alice`, `mysql` or `mysql/0`.
    fileprivate func accountName(isAgent: Bool) throws(RPCFailure) -> String {
        let name = try self.requiredText("name", bytes: 1...128)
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

    fileprivate func account(in accounts: Accounts) throws(RPCFailure) -> APIAccount {
        let found = [false, true].compactMap { (try? self.accountName(isAgent: $0)).flatMap { accounts.byName[$0] } }
        let name = try self.requiredText("name", bytes: 1...128)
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
