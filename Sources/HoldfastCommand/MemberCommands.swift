import ArgumentParser
import FoundationEssentials
import HoldfastClient
import HoldfastCommandLine
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

struct ClusterGroup: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster",
        abstract: "Manage the controllers and their certificates.",
        discussion:
            "To add or replace a controller, start it with the cluster's secret; see maintenance.md. All commands except can-stop require the role admin.",
        subcommands: [
            RemoveController.self, AllowController.self, TransferCommand.self,
            CanStop.self, RecoverCommand.self, OpenCommand.self, CertificatesCommand.self,
        ]
    )
}

struct RemoveController: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove a controller for good.",
        discussion:
            "A removed controller stops by itself. The cluster refuses a removal that would leave it without a majority."
    )

    @Argument(help: "The id, address or host name of the controller.")
    var controller: String

    @Flag(help: "Remove a working controller even if only two remain. The cluster then stops if either of them fails.")
    var force = false

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let id = try await withClient { client in
            let id = try await client.controllerID(self.controller)
            try await client.callLeader(API.removeMember, MemberRemoval(id: id, force: self.force))
            await client.saveMembers()
            return id
        }
        try self.output.print(.members(["id": .number(id)]), text: "removed controller \(id)")
        return ExitStatus.success
    }
}

struct AllowController: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "allow",
        abstract: "Let an empty controller join at the address of a removed one.",
        discussion: "Other addresses need no command: an empty controller with the cluster's secret joins by itself."
    )

    @Argument(help: ArgumentHelp("The address of the removed controller.", valueName: "HOST:PORT"))
    var address: String

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let answer = try await withClient {
            try await $0.callLeader(API.allowMember, RemovedAddress(address: self.address))
        }
        try self.output.print(
            JSONValue(encoding: answer),
            text: answer.changed == true
                ? "a controller can join at \(self.address) again"
                : "unchanged: the cluster has no record of a removal at \(self.address)"
        )
        return ExitStatus.success
    }
}

struct TransferCommand: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "transfer",
        abstract: "Make another controller the leader.",
        discussion: "If the next leader is not ready or its election is slow, the command keeps trying for about 20 s."
    )

    @Argument(help: "The id, address or host name of the next leader. By default, the current leader chooses it.")
    var controller: String?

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

    /// Asks the leader to transfer its leadership, and repeats the request until it succeeds or times out. Returns the
    /// leader at the end, and whether the transfer has succeeded.
    private func transfer(with client: LeaseClient) async throws -> (leader: UInt64?, isDone: Bool) {
        var leader = try await client.waitForLeader()
        var id: UInt64?
        if let name = self.controller { id = try await client.controllerID(name) }
        let (original, deadline) = (leader.id, ContinuousClock.now + LeaseClient.memberChangeTimeout)
        var term = leader.term
        var reasons: Set<Substring> = []
        // Look up the leader even after a failed call, because the target can still win its election later.
        while id == nil ? leader.id == original : leader.id != id {
            guard .now < deadline else { return (leader.id, false) }
            // If the wrong controller has won an election, pause, so that holders can extend their leases before the
            // next election.
            if exchange(&term, with: leader.term) != leader.term { try await Task.sleep(for: .seconds(3)) }
            do {
                let connection = try await client.controller(leader.address)
                _ = try await connection.call(API.transferLeadership, LeadershipTransfer(id: id))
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

    @Argument(help: "The id, address or host name of the controller.")
    var controller: String

    @Option(
        help:
            "The longest time to wait until the others are healthy. Checking that they stay so takes extra time. (default: 90s)",
        transform: DurationArgument.parse
    )
    var timeout = DurationArgument(milliseconds: 90_000)

    @OptionGroup var output: OutputOptions

    func execute() async throws -> Int32 {
        let (status, id, reason) = try await withClient(self.wait)
        try self.output.print(
            .members(["id": .number(id), "can-stop": .bool(reason == nil), "reason": .text(reason)]),
            text: "controller \(self.controller) " + (reason.map { "cannot stop: \($0)" } ?? "can stop"),
            isFailure: reason != nil
        )
        return status
    }

    private func wait(_ client: LeaseClient) async throws -> (status: Int32, id: UInt64?, reason: String?) {
        let deadline = ContinuousClock.now + self.timeout.duration
        var period = SafePeriod()
        var printed = ""
        while true {
            let start = Uptime.sinceBoot()
            let statuses = await client.controllerStatuses()
            if !statuses.contains(where: \.isReachable) {
                // Fail at once if the account token or the certificate is wrong.
                do { _ = try await client.connection() } catch let error as LeaseClientError where error.isTransient {}
            }
            if let conflict = statuses.clusterConflict { throw CommandError(conflict) }
            // Find out whether some controllers in the client's configuration are not members yet. This happens in a
            // new cluster, whose controllers join one by one.
            let missing = statuses.missingFounders(of: client.configuration.controllers)
            // Look up the controller's id by its name in each round, because a controller gets a new id when its disk
            // is replaced.
            let canLookUp = missing == nil && statuses.contains(where: \.isReachable)
            let id = try UInt64(self.controller) ?? (canLookUp ? statuses.member(self.controller).id : nil)
            let check = missing.map(StopCheck.notYet) ?? StopCheck(stopping: id ?? 0, in: statuses)
            // Find out whether a controller is reported as reachable although it has not answered this client directly.
            // Only a direct answer sets `appliedIndex`.
            let isIndirect = statuses.contains { $0.isReachable && $0.appliedIndex == nil }
            if period.isComplete(after: check, isIndirect: isIndirect, requested: start, now: .sinceBoot()) {
                return (ExitStatus.success, id, nil)
            }
            switch check {
            case .impossible(let reason): return (ExitStatus.failure, id, reason)
            case .notYet(let reason):
                guard .now < deadline else { return (ExitStatus.held, id, reason) }
                if exchange(&printed, with: reason) != reason { Terminal.printError("waiting: \(reason)") }
            case .safe: break
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }
}

extension LeaseClient {
    /// Waits until a controller reports that it is the leader. Gives up at `deadline`, but not before ten seconds have
    /// passed.
    @discardableResult
    func waitForLeader(until deadline: ContinuousClock.Instant = .now) async throws -> ControllerStatus {
        let deadline = max(deadline, .now + .seconds(10))
        while true {
            if let leader = await self.controllerStatuses().leader { return leader }
            // If no controller accepts the client, this call throws an error that says why.
            _ = try await self.connection()
            guard .now < deadline else {
                throw CommandError(
                    "the cluster has no leader: start a majority of its controllers, or see 'holdfast cluster recover --help'"
                )
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Returns the id of the controller with this id, address or host name. Waits for a leader, which has the current
    /// ids.
    fileprivate func controllerID(_ name: String) async throws -> UInt64 {
        try await self.waitForLeader()
        let statuses = await self.controllerStatuses()
        // If the addresses belong to several clusters, fail even for a numeric id, because each cluster has its own
        // ids.
        if let conflict = statuses.clusterConflict { throw CommandError(conflict) }
        return try UInt64(name) ?? statuses.member(name).id
    }

    fileprivate static let memberChangeTimeout = Duration.seconds(20)

    /// Calls a method of the facade `Members`. If the call fails and certainly had no effect, repeats it for up to
    /// `memberChangeTimeout`.
    @discardableResult
    func callLeader<Parameters, Response>(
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

    /// Writes the addresses of the current members to the file in `HOLDFAST_CONFIG`.
    fileprivate func saveMembers() async {
        let statuses = await self.controllerStatuses()
        let path = ClientConfiguration.defaultPath ?? ""
        var configuration = self.configuration
        guard statuses.first?.isBehindBalancer != true, Set(configuration.controllers) != Set(statuses.map(\.address))
        else { return }
        configuration.controllers = statuses.map(\.address)
        let isSaved = (try? configuration.write(to: path)) != nil
        Terminal.printError(
            "\(isSaved ? "updated" : "cannot update") \(path). Set \"controllers\" in the files of all clients to "
                + configuration.controllers.joined(separator: ", ")
        )
    }
}
