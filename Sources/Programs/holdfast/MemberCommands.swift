import ArgumentParser
import FoundationEssentials
import Glibc
import HoldfastAPIMessages
import HoldfastClient
import HoldfastCommandLineSupport
import HoldfastJSON
import HoldfastRPC
import HoldfastUtilities

struct ClusterGroup: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster",
        abstract: "Manage the controllers and their certificates.",
        discussion:
            "All commands except join and can-stop require the role admin. maintenance.md describes each procedure step by step.",
        subcommands: [
            AddController.self, JoinCommand.self, RemoveController.self, ReplaceController.self, TransferCommand.self,
            CanStop.self, RecoverCommand.self, CertificatesCommand.self,
        ]
    )
}

private let addressHelp = ArgumentHelp(
    "The address of the new controller.",
    discussion: "The other controllers connect to PORT + 100. For another address, append ,HOST:PORT.",
    valueName: "HOST:PORT"
)

struct NewControllerOptions: ParsableArguments {
    @Option(help: "Write the files of the new controller to this new directory, instead of printing a join token.")
    var directory: String?

    @OptionGroup var output: OutputOptions

    /// Adds a controller, and prints its join token or writes its files.
    func add(_ address: String, _ client: LeaseClient) async throws {
        let answer = try await client.callLeader(API.addMember, NewMember(address: address))
        var token = client.configuration
        token.account = answer.account ?? ""
        token.token = answer.token ?? ""
        let statuses = await client.saveMembers()
        if statuses.contains(where: \.isReachable) { token.controllers = statuses.filter(\.isReachable).map(\.address) }
        if let directory = self.directory { return try await join(token, directory: directory, self.output) }
        let text = try JSONEncoder().encode(token).base64EncodedString()
        let id = answer.id ?? 0
        Terminal.printError(
            "added controller \(id). On its host, run 'holdfast cluster join - --directory /var/lib/holdfast/\(id)' and paste this "
                + "token. Keep it secret: it works once, and gives full control of the cluster. "
                + "An empty controller with a \"cluster-secret\" needs no token: it joins by itself, under another id"
        )
        try self.output.print(.members(["id": .number(id), "join-token": .string(text)]), text: text)
    }
}

struct AddController: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "add",
        abstract: "Add a controller, and print its join token.",
        discussion: """
            The controller gets a new id. It is a standby until it runs and has received the log, and then becomes a follower by \
            itself. A cluster of one controller waits until two more are running.
            """
    )

    @Argument(help: addressHelp)
    var address: String

    @OptionGroup var options: NewControllerOptions

    func execute() async throws -> Int32 {
        try self.options.directory.map(checkNewDirectory)
        try await withClient { try await self.options.add(self.address, $0) }
        return ExitStatus.success
    }
}

struct JoinCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "join",
        abstract: "Exchange a join token for the files of a new controller.",
        discussion: "This command does not need HOLDFAST_CONFIG."
    )

    @Argument(help: "The token from 'holdfast cluster add', or - to read it from standard input.")
    var token: String

    @Option(help: "The directory to create.")
    var directory: String

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        guard let data = Data(base64Encoded: self.token == "-" ? readLine() ?? "" : self.token),
            let token = try? JSONDecoder().decode(ClientConfiguration.self, from: data)
        else {
            throw CommandError("this is not a join token: copy the whole line that 'holdfast cluster add' has printed")
        }
        try checkNewDirectory(self.directory)
        try await join(token, directory: self.directory, self.output)
        return ExitStatus.success
    }
}

struct RemoveController: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove a controller for good.",
        discussion:
            "A removed controller stops by itself. The cluster refuses a removal that would leave it without a majority."
    )

    @Argument(help: "The id of the controller.")
    var id: UInt64

    @Flag(help: "Remove a working controller even if only two remain. The cluster then stops if either of them fails.")
    var force = false

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        try await withClient { client in
            try await client.callLeader(API.removeMember, MemberRemoval(id: self.id, force: self.force))
            await client.saveMembers()
        }
        try self.output.print(.members(["id": .number(self.id)]), text: "removed controller \(self.id)")
        return ExitStatus.success
    }
}

struct ReplaceController: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace",
        abstract: "Replace a controller whose disk is lost, damaged or outdated.",
        discussion: """
            Removes the controller, and adds one with a new id, by default at the same address. Stop the old one first. To move a \
            working controller, add the new one and then remove the old one.
            """
    )

    @Argument(help: "The id of the old controller.")
    var id: UInt64

    @Option(help: addressHelp)
    var address: String?

    @OptionGroup var options: NewControllerOptions

    func execute() async throws -> Int32 {
        try await withClient { client in
            let leader = try await client.controller(client.waitForLeader().address)
            guard let old = try await leader.call(API.status, NoFields()).controllers.first(where: { $0.id == self.id })
            else {
                throw CommandError(
                    "there is no controller \(self.id): 'holdfast status' shows all, and 'holdfast cluster add' adds one"
                )
            }
            guard await !client.controllerStatuses().contains(where: { $0.id == self.id && $0.role != "unknown" })
            else {
                throw CommandError(
                    "controller \(self.id) is running: stop it first, or add another one and then remove it"
                )
            }
            let address =
                self.address ?? [old.address, old.peerAddress].compactMap(\.self).joined(separator: ",")
            // Remove the old controller only if the new one can be added.
            try self.options.directory.map(checkNewDirectory)
            try await client.callLeader(API.addMember, NewMember(address: address, check: true, id: self.id))
            let removal = MemberRemoval(id: self.id)
            do { try await client.callLeader(API.removeMember, removal) } catch let error as LeaseClientError
                where error.protocolCode == "refused"
            {
                // If the controller has just stopped, the leader still counts it as working.
                try await Task.sleep(for: .seconds(3))
                try await client.callLeader(API.removeMember, removal)
            }
            Terminal.printError("removed controller \(self.id)")
            try await self.options.add(address, client)
        }
        return ExitStatus.success
    }
}

struct TransferCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "transfer",
        abstract: "Make another controller the leader.",
        discussion: "If the next leader is not ready or its election is slow, the command keeps trying for about 20 s."
    )

    @Argument(help: "The id of the next leader. By default, the current leader chooses it.")
    var id: UInt64?

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let (leader, isDone) = try await withClient(self.transfer)
        let state = "controller \(leader ?? 0) is the leader"
        let text =
            isDone ? state : "the transfer has not succeeded, and \(state): check 'holdfast status', and try again"
        try self.output.print(
            .members(["leader": .number(leader), "transferred": .bool(isDone)]),
            text: text,
            isFailure: !isDone
        )
        return isDone ? ExitStatus.success : ExitStatus.failure
    }

    /// Returns the leader after the last attempt, and whether it is the requested one.
    private func transfer(with client: LeaseClient) async throws -> (leader: UInt64?, isDone: Bool) {
        var leader = try await client.waitForLeader()
        let (original, deadline) = (leader.id, ContinuousClock.now + LeaseClient.memberChangeTimeout)
        var term = leader.term
        var reasons: Set<Substring> = []
        // Check who leads even after a failed call, because the target can still win its election later.
        while self.id == nil ? leader.id == original : leader.id != self.id {
            guard .now < deadline else { return (leader.id, false) }
            // If the wrong controller has won an election, holders need time to extend their leases before the next one.
            if exchange(&term, with: leader.term) != leader.term { try await Task.sleep(for: .seconds(3)) }
            do {
                let connection = try await client.controller(leader.address)
                _ = try await connection.call(API.transferLeadership, LeadershipTransfer(id: self.id))
            } catch let error as LeaseClientError where error.isTransient {
                let reason =
                    error.protocolCode == "not leader"
                    ? "the leader has just changed" : error.message.trimmingPrefix("try again: ")
                if reasons.insert(reason).inserted { Terminal.printError("still trying: \(reason)") }
                try await Task.sleep(for: .milliseconds(250))
            }
            leader = try await client.waitForLeader(until: deadline)
        }
        return (leader.id, true)
    }
}

struct CanStop: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "can-stop",
        abstract: "Wait until a controller can stop without an outage.",
        discussion: """
            This is so when the other controllers include a majority that has caught up and has been fully connected for 6 s without \
            a break. A controller that keeps crashing or stalling does not count. The command reserves nothing, so stop only one \
            controller at a time.

            Exit status: 0 if it can stop, 3 if it cannot after --timeout, and 1 if waiting would not help.
            """
    )

    @Argument(help: "The id of the controller.")
    var id: UInt64

    @Option(
        help:
            "The longest time to wait until the others are healthy. Checking that they stay so takes extra time. (default: 90s)",
        transform: DurationArgument.parse
    )
    var timeout = DurationArgument(milliseconds: 90_000)

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let (status, reason) = try await withClient(self.wait)
        try self.output.print(
            .members(["id": .number(self.id), "can-stop": .bool(reason == nil), "reason": .text(reason)]),
            text: "controller \(self.id) " + (reason.map { "cannot stop: \($0)" } ?? "can stop"),
            isFailure: reason != nil
        )
        return status
    }

    private func wait(_ client: LeaseClient) async throws -> (status: Int32, reason: String?) {
        let deadline = ContinuousClock.now + self.timeout.duration
        var period = SafePeriod()
        var printed = ""
        while true {
            let start = Uptime.sinceBoot()
            let statuses = await client.controllerStatuses()
            if !statuses.contains(where: \.isReachable) {
                // Fail at once if the token or the certificate is wrong.
                do { _ = try await client.connection() } catch let error as LeaseClientError where error.isTransient {}
            }
            let check = StopCheck(stopping: self.id, in: statuses)
            // Only a controller that has answered itself has an applied index.
            let isIndirect = statuses.contains { $0.isReachable && $0.appliedIndex == nil }
            if period.isComplete(after: check, isIndirect: isIndirect, requested: start, now: .sinceBoot()) {
                return (ExitStatus.success, nil)
            }
            switch check {
            case .impossible(let reason): return (ExitStatus.failure, reason)
            case .notYet(let reason):
                guard .now < deadline else { return (ExitStatus.held, reason) }
                if exchange(&printed, with: reason) != reason { Terminal.printError("waiting: \(reason)") }
            case .safe: break
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }
}

extension LeaseClient {
    /// Waits until a controller reports that it is the leader. Gives up at `deadline`, but not before ten seconds have passed.
    @discardableResult
    func waitForLeader(until deadline: ContinuousClock.Instant = .now) async throws -> ControllerStatus {
        let deadline = max(deadline, .now + .seconds(10))
        while true {
            if let leader = await self.controllerStatuses().leader { return leader }
            // This throws the reason if no controller accepts the client.
            _ = try await self.connection()
            guard .now < deadline else {
                throw CommandError(
                    "the cluster has no leader: start a majority of its controllers, or see 'holdfast cluster recover --help'"
                )
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    fileprivate static let memberChangeTimeout = Duration.seconds(20)

    /// Calls a method of the `Members` facade. Repeats the call for up to `memberChangeTimeout` while it certainly had no effect.
    @discardableResult
    fileprivate func callLeader<Parameters, Response>(
        _ method: APIMethod<Parameters, Response>,
        _ parameters: Parameters
    ) async throws
        -> Response
    {
        let deadline = ContinuousClock.now + Self.memberChangeTimeout
        while true {
            let leader = try await self.waitForLeader()
            let connection = try await self.controller(leader.address)
            do {
                return try await connection.call(method, parameters)
            } catch let error as LeaseClientError where .now < deadline && error.code == .refused && error.isTransient {
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    /// Writes the addresses of the current members to the file in `HOLDFAST_CONFIG`, and returns their statuses.
    @discardableResult
    fileprivate func saveMembers() async -> [ControllerStatus] {
        let statuses = await self.controllerStatuses()
        let path = ClientConfiguration.defaultPath ?? ""
        var configuration = self.configuration
        guard statuses.first?.isBehindBalancer != true, Set(configuration.controllers) != Set(statuses.map(\.address))
        else { return statuses }
        configuration.controllers = statuses.map(\.address)
        let isSaved = (try? configuration.write(to: path)) != nil
        Terminal.printError(
            "\(isSaved ? "updated" : "cannot update") \(path). Set \"controllers\" in the files of all clients to "
                + configuration.controllers.joined(separator: ", ")
        )
        return statuses
    }
}

private func checkNewDirectory(_ path: String) throws {
    guard let names = try? FileManager.default.contentsOfDirectory(atPath: path) else {
        guard mkdir(path, 0o700) == 0 else { throw CommandError("cannot create \(path)", errno: errno) }
        rmdir(path)
        return
    }
    guard names.allSatisfy({ $0 == "lost+found" }) else {
        throw CommandError("\(path) is not empty: choose a new directory")
    }
    try checkWritable(path + "/")
}

/// Uses a join token, and writes the files of the new controller.
private func join(_ token: ClientConfiguration, directory: String, _ output: OutputOptions) async throws {
    let remedy = "run 'holdfast cluster replace \(token.account.drop { !$0.isNumber })' for a new token"
    let answer: MemberFiles
    do {
        answer = try await LeaseClient(token).call(API.join, NoFields(), timeout: .seconds(20))
    } catch let error as LeaseClientError where error.code == .unauthorized {
        throw CommandError(
            "the token was already used, or its controller was removed. If you have joined with it, start that directory. If those files "
                + "are lost and 'holdfast status' still lists the controller, \(remedy)"
        )
    }
    umask(0o077)
    do {
        try FileManager.default.createDirectory(atPath: "\(directory)/data/identity", withIntermediateDirectories: true)
        for file in answer.files where !file.key.contains("..") {
            try writeDurably(Data(file.value.utf8), to: "\(directory)/\(file.key)")
        }
    } catch {
        throw CommandError("cannot write to \(directory): check the free space, and \(remedy)")
    }
    let id = answer.id
    let isForUnit = URL(filePath: directory).standardized.path == "/var/lib/holdfast/\(id)"
    let start =
        isForUnit ? "systemctl enable --now holdfastd@\(id)" : "holdfastd run --config \(directory)/holdfastd.json"
    try output.print(
        .members(["id": .number(id), "directory": .string(directory)]),
        text: "wrote the files of controller \(id). Start it with: \(start)"
    )
}
