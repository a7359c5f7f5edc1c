import DependencyEngine
import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

extension Facade {
    /// `Model` version 1. Users list their models. Administrators add and remove models, and control which accounts can
    /// use them. It is safe to repeat any call.
    static let model = Facade(
        name: "Model",
        version: 1,
        audience: .users,
        role: .user,
        typedMethods: [
            .task(API.listModels, kind: .scan) { call, _ async throws(RPCFailure) in
                ModelList(
                    models: try await call.currentAccounts().models(of: call.client.account).map(ModelDescription.init)
                )
            },
            .task(API.addModel) { call, request async throws(RPCFailure) in try await call.add(request) },
            .task(API.removeModel, kind: .scan) { call, request async throws(RPCFailure) in
                try await call.removeModel(request.model)
            },
            .task(API.grantModel) { call, request async throws(RPCFailure) in
                try await call.change(request, isGranted: true)
            },
            .task(API.revokeModel) { call, request async throws(RPCFailure) in
                try await call.change(request, isGranted: false)
            },
        ]
    )
}

extension ModelDescription {
    init(_ model: Model) { self.init(name: model.name, uuid: model.uuid) }
}

extension FacadeCall {
    private func requireAdministrator() throws(RPCFailure) {
        guard self.client.role == .admin else { throw .permissionDenied("this requires the role admin") }
    }

    fileprivate func add(_ request: NewModel) async throws(RPCFailure) -> ModelDescription {
        try self.requireAdministrator()
        let name = request.model
        guard name.allSatisfy(\.isASCII), name.wholeMatch(of: /[a-z0-9][a-z0-9\-]{0,63}/) != nil,
            UUID(uuidString: name) == nil
        else {
            throw .notValid(
                "the name of a model must consist of up to 64 lower-case letters, digits and dashes, and must not be a UUID"
            )
        }
        let uuid = request.uuid?.lowercased()
        if let uuid, UUID(uuidString: uuid) == nil { throw .notValid("\"uuid\" must be a UUID") }
        return try await self.changeRecord(\.changed) { accounts throws(RPCFailure) in
            let old = accounts.modelsByName[name] ?? uuid.flatMap { accounts.modelsByName[$0] }
            guard let raft = self.services.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
            let lastToken = raft.read { $0.lastToken.rawValue }
            let model =
                old
                ?? Model(
                    name: name,
                    uuid: uuid ?? UUID().uuidString.lowercased(),
                    number: accounts.table.version + 1,
                    tokensAbove: lastToken
                )
            guard model.name == name, model.uuid == uuid ?? model.uuid else {
                throw RPCFailure(
                    code: "already exists",
                    message: "the model \(model.name) has the UUID \(model.uuid): use both of them or neither"
                )
            }
            return RecordChange(
                command: old == nil ? accounts.command(settingModel: name, to: model) : nil,
                action: "add the model \(name)",
                response: ModelDescription(model)
            )
        }
    }

    fileprivate func removeModel(_ name: String) async throws(RPCFailure) -> ModelDescription {
        try self.requireAdministrator()
        return try await self.changeRecord(\.changed) { accounts throws(RPCFailure) in
            guard let model = accounts.modelsByName[name] else {
                return RecordChange(action: "", response: ModelDescription(name: name))
            }
            guard model != accounts.firstModel else { throw .notValid("the first model cannot be removed") }
            guard let raft = self.services.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
            // If a claim comes between this check and the removal, the removal has no effect, and this runs again.
            guard !raft.read({ $0.hasLeases(inModel: model.uuid) }) else {
                throw RPCFailure(
                    code: "refused",
                    message:
                        "the model \(model.name) has held or pinned leases: revoke or unpin those that 'holdfast lease list --model \(model.name)' shows"
                )
            }
            // Do not remove this model if it is the default model of an account that also uses other models. An account
            // without its default model would lose access to its other models too.
            let shared = accounts.byName.values.first {
                $0.models.first == model.number && accounts.models(of: $0).count > 1
            }
            if let shared {
                throw RPCFailure(
                    code: "refused",
                    message:
                        "\(model.name) is the default model of \(shared.name), which also uses others: remove that account first"
                )
            }
            return RecordChange(
                command: accounts.command(settingModel: model.name, to: nil),
                action: "remove the model \(model.name)",
                response: ModelDescription(model)
            )
        }
    }

    fileprivate func change(_ grant: ModelGrant, isGranted: Bool) async throws(RPCFailure) -> AccountDescription {
        try self.requireAdministrator()
        let name = grant.model
        return try await self.changeAccount(isGranted ? "grant \(name) to" : "revoke \(name) from") {
            accounts throws(RPCFailure) in
            var account = try accounts.account(named: grant.name)
            guard let model = accounts.modelsByName[name] else { throw .unknownModel(name) }
            guard [.user, .operator].contains(account.role) else {
                throw .notValid(
                    "only users and operators have grants: an agent has one model, and an administrator has all"
                )
            }
            guard account.models.contains(model.number) != isGranted else { return (account.name, account) }
            guard model.number != account.models.first else {
                throw .notValid("this is the account's default model: remove the account instead")
            }
            let others = accounts.models(of: account).map(\.number).filter {
                $0 != model.number && $0 != account.models.first
            }
            account.models = Array(account.models.prefix(1)) + others + (isGranted ? [model.number] : [])
            guard account.models.count <= Model.grantLimit else {
                throw .notValid("an account can have \(Model.grantLimit) models: add another account")
            }
            return (account.name, account)
        }
    }
}
