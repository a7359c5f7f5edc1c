import ArgumentParser
import CommandLineSupport
import FoundationEssentials
import HoldfastClient
import JSON
import RPC

struct AccountCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "account",
        abstract: "Add, list and remove accounts, and replace their tokens.",
        discussion: "These commands require the role admin. Changes take effect on all controllers immediately.",
        subcommands: [AddAccount.self, ListAccounts.self, RotateToken.self, RemoveAccount.self]
    )
}

struct NewTokenOptions: ParsableArguments {
    @Argument(
        help: "The name of the account. For the role agent, a Juju application or unit, such as mysql or mysql/0."
    )
    var name: String

    @Option(
        help: ArgumentHelp("Write the account and its token to this file, for HOLDFAST_CONFIG.", valueName: "file")
    )
    var save: String?

    @OptionGroup var output: OutputOptions

    /// Calls a method that gives the account a new token, and prints or saves the token.
    func call(_ method: String, _ parameters: JSONObject = [:]) async throws -> Int32 {
        let own = try ClientConfiguration.loadFromEnvironment()
        if let path = self.save, FileManager.default.fileExists(atPath: path) {
            guard let account = try? ClientConfiguration.load(path: path).account, self.isName(of: account) else {
                throw CommandError("\(path) exists and does not belong to this account: choose another file")
            }
        }
        try self.save.map(checkWritable)
        var new = own
        new.token = (0..<64).map { _ in String(Int.random(in: 0..<16), radix: 16) }.joined()
        var parameters = parameters
        parameters["name"] = .string(self.name)
        parameters["token"] = .string(new.token)
        let answer: JSONValue
        do {
            do {
                answer = try await callAccounts(method, parameters, as: own)
            } catch let error as LeaseClientError where error.code == .unauthorized && self.isName(of: own.account) {
                // The new token may have ended this command's own connection. Repeating the call shows whether it works.
                guard !error.message.hasPrefix("permission denied"),
                    let repeated = try? await callAccounts(method, parameters, as: new)
                else { throw error }
                answer = repeated
            }
        } catch let error as LeaseClientError where error.isTransient {
            Terminal.printError("\(error)\nIf the change was applied, the token is \(new.token)")
            return ExitStatus.unknown
        }
        new.account = answer["account"]?.string ?? self.name
        var text = "token: \(new.token)\nThe cluster does not store the token, so it cannot show it again."
        if let path = self.save {
            do { try new.write(to: path) } catch {
                throw CommandError("cannot write \(path): check the free space. The new token is \(new.token)")
            }
            text = "wrote its token to \(path)"
        } else if new.account == own.account {
            Terminal.printError("your old token no longer works: put the new one into the file in HOLDFAST_CONFIG")
        }
        try self.output.print(
            ["account": .string(new.account), "token": .string(new.token)],
            text: "account: \(new.account)\n\(text)"
        )
        return ExitStatus.success
    }

    private func isName(of account: String) -> Bool {
        ["", "user-", "application-", "unit-"].contains { $0 + self.name.replacing("/", with: "-") == account }
    }
}

private func callAccounts(_ method: String, _ parameters: JSONObject, as configuration: ClientConfiguration)
    async throws -> JSONValue
{
    try await LeaseClient(configuration).call(
        facade: "Account",
        version: 1,
        method: method,
        params: .object(parameters),
        timeout: .seconds(15)
    )
}

struct AddAccount: ClusterCommand {
    enum Role: String, ExpressibleByArgument, CaseIterable {
        case user, agent, `operator`, admin
    }

    static let configuration = CommandConfiguration(
        commandName: "add",
        abstract: "Add an account, and print its token.",
        discussion: """
            A user holds leases under its own name, such as alice or alice/backup. An agent claims the leadership of its Juju \
            application. An operator also revokes and pins leases, and controls workers. An admin also manages accounts and \
            certificates, and has no quotas.
            """
    )

    @OptionGroup var options: NewTokenOptions

    @Option(help: "What the account may do.")
    var role: Role

    func execute() async throws -> Int32 { try await self.options.call("Add", ["role": .string(self.role.rawValue)]) }
}

struct RotateToken: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate",
        abstract: "Replace the token of an account, and print the new one.",
        discussion:
            "Clients with the old token are disconnected. Their leases last until their granted time has passed."
    )

    @OptionGroup var options: NewTokenOptions

    func execute() async throws -> Int32 { try await self.options.call("Rotate") }
}

struct RemoveAccount: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove an account, and disconnect its clients.",
        discussion: "Its leases last until their granted time has passed. Its pins remain."
    )

    @Argument(help: "The name of the account.")
    var name: String

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let answer = try await callAccounts("Remove", ["name": .string(self.name)], as: .loadFromEnvironment())
        try self.output.print(answer, text: "removed \(answer["account"]?.string ?? self.name)")
        return ExitStatus.success
    }
}

struct ListAccounts: ClusterCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List the accounts and their roles.")

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let answer = try await callAccounts("List", [:], as: .loadFromEnvironment())
        let rows = (answer["accounts"]?.array ?? []).map { account in
            ["account", "role"].map { account[$0]?.string ?? "" }
        }
        try self.output.print(answer, text: Terminal.table(["ACCOUNT", "ROLE"], rows))
        return ExitStatus.success
    }
}
