import ArgumentParser
import HoldfastClient
import HoldfastCommandLine
import HoldfastWire

struct ModelCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "model",
        abstract: "Add, list and remove models, which keep the leases of teams apart.",
        discussion:
            "All commands except list require the role admin. They can be repeated, and say whether they have changed anything.",
        subcommands: [AddModel.self, ListModels.self, RemoveModel.self, GrantModel.self, RevokeModel.self]
    )
}

struct ModelOptions: ParsableArguments {
    @Argument(help: "The name of the model.")
    var model: String
    @OptionGroup var output: OutputOptions

    /// Calls a method of the facade `Model`, and prints the result. `state` describes the model after the call, for
    /// example "is removed".
    func call<Parameters, Response>(
        _ method: APIMethod<Parameters, Response>,
        _ parameters: Parameters,
        changed: (Response) -> Bool?,
        state: String
    ) async throws -> Int32 {
        let answer = try await withClient { try await $0.call(method, parameters, timeout: .seconds(15)) }
        try self.output.print(
            message: answer,
            text: "\(changed(answer) == true ? "changed" : "unchanged"): the model \(self.model) \(state)"
        )
        return ExitStatus.success
    }
}

struct AddModel: ClusterCommand {
    static let configuration = CommandConfiguration(commandName: "add", abstract: "Add a model.")

    @OptionGroup var options: ModelOptions
    @Option(help: "The UUID, for example that of a model in Juju. (default: a random one)")
    var uuid: String?

    func execute() async throws -> Int32 {
        try await self.options.call(
            API.addModel,
            NewModel(model: self.options.model, uuid: self.uuid),
            changed: \.changed,
            state: "exists"
        )
    }
}

struct RemoveModel: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove a model that has no held or pinned leases."
    )

    @OptionGroup var options: ModelOptions

    func execute() async throws -> Int32 {
        try await self.options.call(
            API.removeModel,
            ModelName(model: self.options.model),
            changed: \.changed,
            state: "is removed"
        )
    }
}

struct GrantModel: ClusterCommand {
    static let configuration = CommandConfiguration(commandName: "grant", abstract: "Let an account use a model.")

    @OptionGroup var options: ModelOptions
    @Argument(help: "The name of the account.")
    var account: String

    func execute() async throws -> Int32 {
        try await self.options.call(
            API.grantModel,
            ModelGrant(model: self.options.model, name: self.account),
            changed: \.changed,
            state: "is granted to \(self.account)"
        )
    }
}

struct RevokeModel: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Revoke the access of an account to a model."
    )

    @OptionGroup var options: ModelOptions
    @Argument(help: "The name of the account.")
    var account: String

    func execute() async throws -> Int32 {
        do {
            return try await self.options.call(
                API.revokeModel,
                ModelGrant(model: self.options.model, name: self.account),
                changed: \.changed,
                state: "is not granted to \(self.account)"
            )
        } catch let error as LeaseClientError where ["not found", "model not found"].contains(error.protocolCode) {
            try self.options.output.print(
                message: AccountDescription(account: self.account, changed: false),
                text: "unchanged: \(error.message)"
            )
            return ExitStatus.success
        }
    }
}

struct ListModels: ClusterCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List the models that you can use.")

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let answer = try await withClient { try await $0.call(API.listModels, NoFields()) }
        let rows = answer.models.map { [$0.name, $0.uuid ?? ""] }
        try self.output.print(message: answer, text: Terminal.table(["MODEL", "UUID"], rows))
        return ExitStatus.success
    }
}
