import ArgumentParser
import FoundationEssentials
import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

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
        help: ArgumentHelp("Write the account and its token to this file, for HOLDFAST_CONFIG.", valueName: "file"),
        transform: fileToWrite
    )
    var save: String?
    @Option(
        help: ArgumentHelp(
            "Use the token in this file, such as the output of 'openssl rand -hex 32'. (default: a random one)",
            valueName: "file"
        )
    )
    var tokenFile: String?

    @OptionGroup var output: OutputOptions

    /// Gives the account a new secret token for logging in, and prints or saves that token.
    ///
    /// - Parameter declaration: the account to add, without its token. Nil to replace the token of an existing account.
    /// - Parameter keepOld: how long the replaced token stays valid.
    func setToken(adding declaration: NewAccount? = nil, keepOld: DurationArgument? = nil) async throws -> Int32 {
        let own = try ClientConfiguration.loadForCommand()
        let saved = self.save.flatMap { try? ClientConfiguration.load(path: $0) }
        if let path = self.save, FileManager.default.fileExists(atPath: path), !Self.isEmptyAndPrivate(path) {
            guard let account = saved?.account, self.isName(of: account) else {
                throw CommandError(
                    "\(path) exists, and belongs to another account or is readable by everyone: choose another file"
                )
            }
        }
        try self.save.map(checkWritable)
        if declaration == nil, let saved { try await self.checkModel(of: saved, as: own) }
        let keptModel =
            if let declaration { try await self.keptModel(of: saved, declaration: declaration, as: own) } else {
                saved?.model
            }
        var new = own
        new.token = try self.tokenFile.map(Self.readToken) ?? Hexadecimal.random(byteCount: 32)
        func send(_ token: String, as configuration: ClientConfiguration) async throws -> AccountDescription {
            guard var declaration else {
                let milliseconds = keepOld.map { UInt64(clamping: $0.milliseconds) }
                let request = NewToken(name: self.name, token: token, keepOldMilliseconds: milliseconds)
                return try await call(API.rotateToken, request, as: configuration)
            }
            declaration.token = token.isEmpty && self.tokenFile == nil ? nil : token
            return try await call(API.addAccount, declaration, as: configuration)
        }
        var answer: AccountDescription
        do {
            do {
                answer = try await send(new.token, as: own)
            } catch let error as LeaseClientError
                where error.protocolCode == "already exists" && self.tokenFile == nil
                && (self.save == nil || saved != nil)
            {
                // The account exists already, so assume that the user has repeated the command. Send the saved token
                // instead of a new one. The call then succeeds if the account matches the options and that token.
                new.token = saved?.token ?? ""
                answer = try await send(new.token, as: own)
            } catch let error as LeaseClientError where error.code == .unauthorized && self.isName(of: own.account) {
                // The command has changed the account with which it is logged in. The cluster may have accepted the new
                // account token and closed the connection that used the old token. To find out, repeat the call with
                // the new token.
                guard !error.message.hasPrefix("permission denied"),
                    let repeated = try? await send(new.token, as: new)
                else { throw error }
                answer = repeated
                answer.changed = true
            }
        } catch let error as LeaseClientError where error.isTransient {
            Terminal.printError("\(error)\n\(self.remedyForUnknownOutcome(token: new.token))")
            return ExitStatus.unknown
        }
        new.model = keptModel ?? answer.models?.first?.uuid ?? own.model
        try self.report(
            answer,
            new,
            saved: saved,
            isRotation: declaration == nil,
            keepOld: keepOld,
            replacesOwnToken: answer.account == own.account && new.token != own.token
        )
        return ExitStatus.success
    }

    /// Returns advice for the user when it is unknown whether the cluster has accepted `token`.
    ///
    /// With `--save`, this writes the token to a file, because the advice may end up in a log. Each attempt gets its
    /// own file, because the token of an earlier attempt may be the valid one.
    private func remedyForUnknownOutcome(token: String) -> String {
        guard self.tokenFile == nil, !token.isEmpty else { return "Repeat the command." }
        if let path = self.save.map({ "\($0).token-\(Hexadecimal.random(byteCount: 4))" }),
            (try? rewriteText(Array(token.utf8), at: path, newMode: 0o600)) != nil
        {
            return "If the change was applied, the token is in \(path)\n"
                + "Repeat the command with this file in --token-file, and then delete the file."
        }
        return "If the change was applied, the token is \(token)\nRepeat the command with this token in --token-file."
    }

    /// Prints the result, and saves the account's configuration if it has changed.
    private func report(
        _ answer: AccountDescription,
        _ configuration: ClientConfiguration,
        saved: ClientConfiguration?,
        isRotation: Bool,
        keepOld: DurationArgument?,
        replacesOwnToken: Bool
    ) throws {
        let name = answer.account
        var new = configuration
        new.account = String(name.prefix { $0 != ":" })
        if let saved, isRotation || saved.token == new.token {
            // Prefer the controller addresses and the CA certificate in the existing file to those of this command. The
            // client that uses the file may reach the cluster by another route, for example through a load balancer.
            // The conditions below decide which of the existing values are kept.
            let bothTrustCluster = saved.trustsOnlyCluster && new.trustsOnlyCluster
            if isRotation || !bothTrustCluster { new.caCertificate = saved.caCertificate }
            if isRotation {
                new.controllers = saved.controllers
            } else if Set(saved.controllers).isDisjoint(with: new.controllers) {
                guard new.caCertificate.contains(saved.caCertificate) || saved.caCertificate.contains(new.caCertificate)
                else {
                    throw CommandError(
                        "\(name) exists, but its file has another CA and other controllers: delete the file"
                    )
                }
                new.controllers = saved.controllers
                Terminal.printError(
                    "the file keeps its own \"controllers\": \(saved.controllers.joined(separator: ", "))"
                )
            }
        }
        // If this command has generated the account token, the account has certainly changed. The response can still
        // say "unchanged", because the client repeats a call whose first response was lost.
        let hasNewToken = self.tokenFile == nil && !new.token.isEmpty && new.token != saved?.token
        let hasAccountChanged = hasNewToken || answer.changed != false
        let isChanged = hasAccountChanged || self.save != nil && new != saved
        let token = isChanged && self.tokenFile == nil ? new.token : nil
        var text =
            token.map { "token: \($0)\nThe cluster does not store the token, so it cannot show it again." }
            ?? (isChanged ? "changed" : "unchanged")
        if let path = self.save, new != saved {
            do { try new.write(to: path) } catch {
                throw CommandError(
                    "cannot write \(path): check the free space\(token.map { ". The new token is \($0)" } ?? "")"
                )
            }
            text = "wrote its token to \(path)"
        } else if replacesOwnToken, isChanged {
            let problem = keepOld == nil ? "no longer works" : "will stop working"
            Terminal.printError("your old token \(problem): put the new one into the file in HOLDFAST_CONFIG")
        }
        if let keepOld, hasAccountChanged {
            text += "\nThe old token stays valid for \(keepOld.text)."
        }
        try self.output.print(
            .members([
                "account": .string(name), "token": .text(self.save == nil ? token : nil), "changed": .bool(isChanged),
            ]),
            text: "account: \(name)\n\(text)"
        )
        if isRotation, hasAccountChanged { adviseNewSecret(afterRevoking: answer) }
    }

    /// Returns the default model of the existing configuration file `saved`, or nil if that model no longer exists.
    /// Throws if `declaration` gives the account another default model, because the clients that use the file would
    /// then claim their leases in a different model.
    private func keptModel(of saved: ClientConfiguration?, declaration: NewAccount, as own: ClientConfiguration)
        async throws -> String?
    {
        guard let saved, !saved.model.isEmpty else { return saved?.model }
        let models = try await call(API.listModels, NoFields(), as: own).models
        func name(of model: String) -> String? { models.first { $0.name == model || $0.uuid == model }?.name }
        guard let old = name(of: saved.model) else { return nil }
        if declaration.role != "admin", let new = name(of: declaration.models?.first ?? "controller"), new != old {
            throw CommandError(
                "\(self.save ?? "") has the default model \(old), not \(new): change --model, or delete the file"
            )
        }
        return saved.model
    }

    /// Throws if the configuration file `saved` belongs to an agent's account that has the same name but is in another
    /// model.
    private func checkModel(of saved: ClientConfiguration, as own: ClientConfiguration) async throws {
        guard !saved.account.hasPrefix("user-") else { return }
        let models = try await call(API.listModels, NoFields(), as: own).models
        let old = saved.model.isEmpty ? "controller" : models.first { $0.uuid == saved.model }?.name ?? saved.model
        let new = self.name.split(separator: ":").dropFirst().first.map(String.init) ?? "controller"
        guard old == new else {
            throw CommandError(
                "\(self.save ?? "") belongs to an account in the model \(old), not \(new): choose another file"
            )
        }
    }

    private static func isEmptyAndPrivate(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_size == 0 && status.st_mode & 0o037 == 0
    }

    private static func readToken(_ path: String) throws -> String {
        guard let file = fopen(path, "re") else { throw CommandError("cannot read \(path)", errno: errno) }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 128)
        let count = fread(&bytes, 1, bytes.count, file)
        return String(decoding: bytes[..<count], as: UTF8.self).filter { !$0.isWhitespace }
    }

    private func isName(of account: String) -> Bool {
        ["", "user-", "application-", "unit-"].contains {
            $0 + String(self.name.prefix { $0 != ":" }).replacing("/", with: "-") == account
        }
    }
}

/// Asks the operator to renew the cluster's secret if it lists `account`.
private func adviseNewSecret(afterRevoking account: AccountDescription) {
    guard account.role == "admin" else { return }
    Terminal.printError(
        "if the controllers have a \"cluster-secret\", replace that file with the output of 'holdfastd secret show'. "
            + "Otherwise a restore of an older backup accepts the old token of \(account.account) again"
    )
}

private func call<Parameters, Response>(
    _ method: APIMethod<Parameters, Response>,
    _ parameters: Parameters,
    as configuration: ClientConfiguration
) async throws -> Response {
    let client = try LeaseClient(configuration)
    await client.waitForNames()
    return try await client.call(method, parameters, timeout: .seconds(15))
}

struct AddAccount: ClusterCommand {
    enum Role: String, ExpressibleByArgument, CaseIterable {
        case user, agent, `operator`, admin
    }

    static let configuration = CommandConfiguration(
        commandName: "add",
        abstract: "Add an account, and print or save its token.",
        discussion: """
            A user holds leases under its own name, such as alice or alice/backup. An agent claims the leadership of its Juju \
            application. An operator also revokes and pins leases, and controls workers. An admin also manages accounts and \
            certificates, and has no quotas.
            """
    )

    @OptionGroup var options: NewTokenOptions

    @Option(help: "What the account may do.")
    var role: Role
    @Option(
        help:
            "A model that the account can use. Repeat this for more, beginning with its default model. (default: controller)"
    )
    var model: [String] = []

    func execute() async throws -> Int32 {
        try await self.options.setToken(
            adding: NewAccount(name: self.options.name, role: self.role.rawValue, models: self.model)
        )
    }
}

struct RotateToken: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate",
        abstract: "Replace the token of an account, and print or save the new one.",
        discussion:
            "Clients with the old token are disconnected at once, or after --keep-old-for. Their leases last until their granted time has passed."
    )

    @OptionGroup var options: NewTokenOptions

    @Option(
        help:
            "Keep the old token valid for this time, so that clients can get the new one, for example 10m. At most 720h.",
        transform: DurationArgument.parse
    )
    var keepOldFor: DurationArgument?

    func validate() throws {
        guard (1...NewToken.longestKeepOld).contains(UInt64(clamping: self.keepOldFor?.milliseconds ?? 1)) else {
            throw ValidationError("--keep-old-for must be 1ms to 720h")
        }
    }

    func execute() async throws -> Int32 { try await self.options.setToken(keepOld: self.keepOldFor) }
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
        do {
            let answer = try await call(API.removeAccount, AccountName(name: self.name), as: .loadForCommand())
            try self.output.print(message: answer, text: "removed \(answer.account)")
            adviseNewSecret(afterRevoking: answer)
        } catch let error as LeaseClientError where error.protocolCode == "not found" {
            try self.output.print(
                message: AccountDescription(account: self.name, changed: false),
                text: "unchanged: \(error.message)"
            )
        }
        return ExitStatus.success
    }
}

struct ListAccounts: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List the accounts, their roles, and their old tokens that are still valid."
    )

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let answer = try await call(API.listAccounts, NoFields(), as: .loadForCommand())
        let rows = answer.accounts.map { account in
            let end = account.oldTokenMilliseconds.map { (Date() + Double($0) / 1_000).formatted(.iso8601) }
            let models = account.models?.map(\.name).joined(separator: ", ") ?? "(all)"
            return [account.account, account.role ?? "", models, end ?? ""]
        }
        let headings = ["ACCOUNT", "ROLE", "MODELS", "OLD TOKEN VALID UNTIL"]
        try self.output.print(message: answer, text: Terminal.table(headings, rows))
        return ExitStatus.success
    }
}
