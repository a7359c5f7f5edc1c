import ArgumentParser
import CommandLineSupport
import HoldfastClient
import JSON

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

    /// Calls a method of the `Model` facade. `state` describes the result.
    func call(_ method: String, _ more: [String: String?] = [:], state: String) async throws -> Int32 {
        let parameters = JSONValue(more.compactMapValues(\.self).merging(["model": self.model]) { $1 })
        let answer = try await withClient {
            try await $0.call(facade: "Model", version: 1, method: method, params: parameters, timeout: .seconds(15))
        }
        try self.output.print(
            answer,
            text: "\(answer["changed"] == true ? "changed" : "unchanged"): the model \(self.model) \(state)"
        )
        return ExitStatus.success
    }
}

struct AddModel: ClusterCommand {
    static let configuration = CommandConfiguration(commandName: "add", abstract: "Add a model.")

    @OptionGroup var options: ModelOptions
    @Option(help: "The UUID, for example that of a model in Juju. (default: a random one)")
    var uuid: String?

    func execute() async throws -> Int32 { try await self.options.call("Add", ["uuid": self.uuid], state: "exists") }
}

struct RemoveModel: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove a model that has no held or pinned leases."
    )

    @OptionGroup var options: ModelOptions

    func execute() async throws -> Int32 { try await self.options.call("Remove", state: "is removed") }
}

struct GrantModel: ClusterCommand {
    static let configuration = CommandConfiguration(commandName: "grant", abstract: "Let an account use a model.")

    @OptionGroup var options: ModelOptions
    @Argument(help: "The name of the account.")
    var account: String

    func execute() async throws -> Int32 {
        try await self.options.call("Grant", ["name": self.account], state: "is granted to \(self.account)")
    }
}

struct RevokeModel: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "End the access of an account to a model."
    )

    @OptionGroup var options: ModelOptions
    @Argument(help: "The name of the account.")
    var account: String

    func execute() async throws -> Int32 {
        do {
            return try await self.options.call(
                "Revoke",
                ["name": self.account],
                state: "is not granted to \(self.account)"
            )
        } catch let error as LeaseClientError where ["not found", "model not found"].contains(error.protocolCode) {
            try self.options.output.print(
                ["account": .string(self.account), "changed": false],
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
        let answer = try await withClient { try await $0.call(facade: "Model", version: 1, method: "List") }
        let rows = (answer["models"]?.array ?? []).map { model in ["name", "uuid"].map { model[$0]?.string ?? "" } }
        try self.output.print(answer, text: Terminal.table(["MODEL", "UUID"], rows))
        return ExitStatus.success
    }
}
