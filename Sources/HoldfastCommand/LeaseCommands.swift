import ArgumentParser
import FoundationEssentials
import HoldfastClient
import HoldfastCommandLine
import HoldfastExternalPrograms
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

struct LeaseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lease",
        abstract: "Claim, extend, check and revoke leases.",
        discussion: """
            Exit status: 0 if the operation was applied, 3 if the given holder does not have the lease, 4 if the cluster is overloaded or \
            has reached a limit, 5 if the outcome is unknown, 64 for invalid arguments, and 1 for any other error.
            """,
        subcommands: [
            Claim.self, Extend.self, Revoke.self, Check.self, List.self, Wait.self, Watch.self, History.self,
            Pin.self, Unpin.self, LeaseRun.self,
        ]
    )
}

// MARK: Options

struct ScopeOptions: ParsableArguments {
    @Option(help: "The namespace of the lease.")
    var namespace = "lease"

    @Option(help: "The name or UUID of the model. (default: the one in the configuration)")
    var model: String?

    func lease(_ name: String) -> Lease { Lease(name, namespace: self.namespace, model: self.model) }
}

struct LeaseOptions: ParsableArguments {
    @Argument(help: "The name of the lease.")
    var name: String

    @OptionGroup var scope: ScopeOptions
    @OptionGroup var output: OutputOptions

    var lease: Lease { self.scope.lease(self.name) }

    /// Prints the result of an operation, and returns the exit status.
    ///
    /// - Parameter done: the text for an operation that was applied, for example "granted to". If the result contains a
    ///   holder, its name follows this text.
    func print(_ result: LeaseResult, done: String) throws -> Int32 {
        let json = JSONValue.members([
            "lease": .string(result.lease.name), "outcome": .string(result.outcome.rawValue),
            "holder": .text(result.holder), "instance": .text(result.instance), "token": .number(result.token),
            "expires-in-ms": .milliseconds(result.expiresIn), "reason": .text(result.error ?? result.reason),
            "retry-after-ms": .milliseconds(result.retryAfter), "operation-id": .string(result.operation.text),
        ])
        let token = result.token.map { ", token \($0)" } ?? ""
        // A pinned lease can have no time left and still be held.
        let remaining = result.expiresIn.flatMap { $0 > .zero ? ", \(seconds($0)) left" : nil } ?? ""
        let text: String
        let status: Int32
        switch result.outcome {
        case .applied:
            // A claim that is repeated with the same operation id gets its original grant, even if the lease has ended
            // since then. Tell the user that this grant has no time left.
            let time = result.token != nil && result.expiresIn == .zero ? ", no time left" : remaining
            let note =
                result.reason == "value-unchanged"
                ? "; the value has not changed, because only the first claim sets it"
                : result.reason == "revoking" ? "; it is free when its holder has stopped or this time has passed" : ""
            text = done + (result.holder.map { " \($0)" } ?? "") + token + time + note
            status = ExitStatus.success
        case .held:
            text = "held by \(result.holder ?? "another holder")\(token)\(remaining)"
            status = ExitStatus.held
        case .refused:
            let retry = result.retryAfter.map { "in \(seconds($0))" } ?? "later"
            text = "rejected: \(result.error ?? "the cluster is overloaded; try again \(retry)")"
            status = result.reason == "closed" ? ExitStatus.failure : ExitStatus.refused
        case .unknown:
            let holder = result.holder.map { "--holder \($0) " } ?? ""
            text =
                "outcome unknown; repeat the command with \(holder)--operation-id \(result.operation) to find out, within 10 s after the first attempt has finished"
            status = ExitStatus.unknown
        case .never:
            text =
                "not applied: \(result.explanation)\(remaining)"
            status =
                result.error != nil
                ? ExitStatus.usage : result.reason == "not-held" ? ExitStatus.held : ExitStatus.failure
        }
        try self.output.print(
            json,
            text: "\(result.lease): \(text)",
            isFailure: ![.applied, .held].contains(result.outcome)
        )
        return status
    }
}

struct ClaimOptions: ParsableArguments {
    @Option(
        name: .customLong("holder"),
        help:
            "The name under which the lease is held. (default: the account, the host name, the process id and a random part)"
    )
    var chosenHolder: String?

    @Option(
        help:
            "A string that others can read while you hold the lease, for example your address. Only the first claim sets it."
    )
    var value: String?

    var holder: String { self.chosenHolder ?? Contender.defaultHolder }
}

struct DurationOption: ParsableArguments {
    @Option(
        name: .customLong("for"),
        help: "The duration, from 2s to 24h. (default: 30s)",
        transform: DurationArgument.parse
    )
    var duration = DurationArgument(milliseconds: ServiceLease.defaultDuration.wholeMilliseconds)

    func validate() throws {
        guard ServiceLease.durations.contains(self.duration.duration) else {
            throw ValidationError("--for must be from 2s to 24h")
        }
    }
}

struct InstanceOption: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Distinguishes programs with the same --holder. Only commands with the same instance share the lease.",
            valueName: "text"
        )
    )
    var instance: String?
}

struct SlotsOption: ParsableArguments {
    @Option(help: "How many holders the lease can have at once, from 1 to 64. Use the same number in all commands.")
    var slots = 1

    /// Returns the slot that `holder` holds, if the lease has several slots so that several holders can share it. If
    /// `holder` holds none, returns the first slot. The caller's operation then fails with the usual result for a lease
    /// that is not held.
    func lease(_ lease: Lease, holder: String?, instance: String?, _ client: LeaseClient) async throws -> Lease {
        guard self.slots != 1 else { return lease }
        guard let holder else { throw LeaseClientError(.notValid, "--slots requires --holder") }
        return try await client.slot(of: lease, count: self.slots, heldBy: holder, instance: instance) ?? lease
    }
}

struct RetryOptions: ParsableArguments {
    @Option(
        name: .customLong("operation-id"),
        help:
            "The id of an operation whose outcome is unknown. Use it within 10 s after the first attempt has finished. After that, the operation could be applied twice."
    )
    var text: String?

    func validate() throws {
        guard self.text.map({ OperationID($0) != nil }) ?? true else {
            throw ValidationError("--operation-id must have 32 hexadecimal digits")
        }
    }

    var operation: OperationID { self.text.flatMap { OperationID($0) } ?? OperationID() }
}

// MARK: Operations

// Each command sets `commandName` explicitly. Otherwise, ArgumentParser would derive the names from the types, which
// slows down every start of the program.

struct Claim: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "claim",
        abstract: "Claim a lease that is free or already yours."
    )

    @OptionGroup var options: LeaseOptions
    @OptionGroup var claim: ClaimOptions
    @OptionGroup var holding: DurationOption
    @OptionGroup var instance: InstanceOption
    @OptionGroup var slots: SlotsOption
    @OptionGroup var retry: RetryOptions

    @Option(
        help:
            "If the lease is held or the cluster is not available, keep trying for this long. The reported time is then the one on which you can safely rely. (default: do not wait)",
        transform: DurationArgument.parse
    )
    var timeout: DurationArgument?

    @Flag(name: .shortAndLong, help: "Print nothing while waiting.")
    var quiet = false

    func validate() throws {
        guard self.retry.text == nil || self.timeout == nil else {
            throw ValidationError("use either --operation-id or --timeout")
        }
        guard self.retry.text == nil || self.slots.slots == 1 else {
            throw ValidationError("with --operation-id, name the slot of the earlier attempt instead of --slots")
        }
        guard self.retry.text == nil || self.claim.chosenHolder != nil else {
            throw ValidationError("--operation-id requires the --holder of the earlier attempt")
        }
    }

    func execute() async throws -> Int32 {
        var request = ClaimRequest(
            self.options.lease,
            holder: self.claim.holder,
            instance: self.instance.instance,
            for: self.holding.duration.duration,
            operation: self.retry.operation
        )
        request.value = self.claim.value
        return try await withClient { client in
            request.holder = client.configuration.resolving(holder: request.holder)
            guard let timeout = self.timeout else {
                return try await self.options.print(self.attempt(request, client), done: "granted to")
            }
            do {
                let result = try await client.claim(request, slots: self.slots.slots, waiting: timeout.duration) {
                    if !self.quiet {
                        Terminal.printError(
                            "waiting for \(self.slots.slots > 1 ? "a slot of " : "")\(self.options.lease): \($0)"
                        )
                    }
                }
                return try self.options.print(result, done: "granted to")
            } catch let error as LeaseClientError where error.mayBeGranted {
                Terminal.printError("\(error). Its holder would be \(request.holder)")
                return ExitStatus.unknown
            }
        }
    }

    private func attempt(_ request: ClaimRequest, _ client: LeaseClient) async throws -> LeaseResult {
        var result =
            self.slots.slots == 1
            ? try await client.claim(request, timeout: LeaseClient.defaultTimeout)
            : try await client.claim(request, slots: self.slots.slots)
        // If the outcome is unknown, print the holder's name, because the user needs it to repeat the claim.
        if result.outcome == .unknown { result.holder = request.holder }
        return result
    }
}

struct Extend: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "extend",
        abstract: "Extend a lease. Only its holder can do that."
    )

    @OptionGroup var options: LeaseOptions

    @Option(help: "The name under which the lease is held.")
    var holder: String

    @OptionGroup var holding: DurationOption
    @OptionGroup var instance: InstanceOption

    @Option(help: "Only extend the lease if it still has this fencing token.")
    var token: UInt64?

    @OptionGroup var slots: SlotsOption
    @OptionGroup var retry: RetryOptions

    func execute() async throws -> Int32 {
        let result = try await withClient { client in
            try await client.extend(
                self.slots.lease(self.options.lease, holder: self.holder, instance: self.instance.instance, client),
                holder: self.holder,
                instance: self.instance.instance,
                token: self.token,
                for: self.holding.duration.duration,
                operation: self.retry.operation
            )
        }
        return try self.options.print(result, done: "extended for")
    }
}

struct Revoke: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Release a lease, or revoke it as an operator."
    )

    @OptionGroup var options: LeaseOptions

    @Option(
        help: """
            The current holder. Operators can omit it, or only its --instance. The lease then becomes free when the \
            time that was granted to its holder has passed.
            """
    )
    var holder: String?

    @Option(
        help: """
            The instance of the holder, if the lease was claimed with one. The instance that 'lease check --format json' \
            shows for 'lease run' or a client library frees the lease at once only with --force.
            """
    )
    var instance: String?

    @Option(help: "Only revoke the lease if it still has this fencing token.")
    var token: UInt64?

    func validate() throws {
        guard self.instance == nil || self.holder != nil else { throw ValidationError("--instance requires --holder") }
    }

    @OptionGroup var slots: SlotsOption
    @Flag(help: "Free the lease immediately, although its holder may still be using it.")
    var force = false

    func execute() async throws -> Int32 {
        let result = try await withClient { client in
            let result = try await client.revoke(
                self.slots.lease(self.options.lease, holder: self.holder, instance: self.instance, client),
                holder: self.holder,
                instance: self.instance,
                token: self.token,
                force: self.force
            )
            return result.reason == "not-held" ? try await self.revokeByName(client) ?? result : result
        }
        return try self.options.print(result, done: "revoked")
    }

    /// Revokes the lease if its holder has the given name, whichever instance of that holder has claimed it. Only an
    /// operator may do this. Other accounts must name the instance.
    private func revokeByName(_ client: LeaseClient) async throws -> LeaseResult? {
        guard self.holder != nil, self.instance == nil else { return nil }
        let requests = try self.options.lease.slots(self.slots.slots).map {
            CheckRequest($0, holder: self.holder, token: self.token)
        }
        guard let status = try await client.check(requests).first(where: { $0.matches && $0.instance != nil }) else {
            return nil
        }
        do {
            return try await client.revoke(status.lease, token: status.token, force: self.force)
        } catch let error as LeaseClientError where error.message.contains("permission denied") {
            let instance = status.instance ?? ""
            let options = "--instance \(instance)" + (PrivateInstance.permitsRelease(instance) ? "" : " --force")
            Terminal.printError(
                "\(status.lease): its holder has an instance. Stop that program, or add \(options) if it has exited"
            )
            return nil
        }
    }
}

struct Pin: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "pin",
        abstract: "Pin a lease, so that it does not expire."
    )

    @OptionGroup var options: LeaseOptions

    @Option(help: "The entity that pins the lease. (default: your account)")
    var entity: String?

    func execute() async throws -> Int32 {
        let result = try await withClient { try await $0.pin(self.options.lease, entity: self.entity) }
        return try self.options.print(result, done: "pinned")
    }
}

struct Unpin: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "unpin",
        abstract: "Remove a pin, so that the lease can expire again."
    )

    @OptionGroup var options: LeaseOptions

    @Option(help: "The entity whose pin is removed. (default: your account)")
    var entity: String?

    @Flag(help: "Remove all pins. Only operators can do that.")
    var force = false

    func execute() async throws -> Int32 {
        let result = try await withClient { client in
            try await client.unpin(self.options.lease, entity: self.entity, force: self.force)
        }
        return try self.options.print(result, done: "unpinned")
    }
}

// MARK: Reads

extension LeaseStatus {
    fileprivate var json: JSONValue {
        .members([
            "namespace": .string(self.lease.namespace), "model": .text(self.lease.model),
            "lease": .string(self.lease.name), "outcome": self.holder == nil ? "free" : "held",
            "holder": .text(self.holder), "instance": .text(self.instance), "token": .number(self.token),
            "expires-in-ms": .milliseconds(self.expiresIn), "pinned": .bool(self.isPinned),
            "revoking": self.isRevoking ? true : nil, "candidates": .int(Int64(self.candidates)),
            "first-candidates": self.firstCandidates.isEmpty
                ? nil
                : .array(
                    self.firstCandidates.map {
                        .members([
                            "holder": .string($0.holder), "instance": .text($0.instance),
                            "priority": .int(Int64($0.priority)),
                        ])
                    }
                ),
            "matches": .bool(self.matches), "value": .text(self.value), "cursor": .text(self.cursor),
        ])
    }

    /// Describes when the lease expires. A pin does not protect a revoked lease.
    fileprivate func remaining(suffix: String = "") -> String {
        if self.isPinned, !self.isRevoking { return "pinned" }
        return self.expiresIn.map { seconds($0) + suffix + (self.isRevoking ? ", revoked" : "") } ?? ""
    }
}

struct Check: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Show the holder of a lease, and the first ten candidates in order.",
        discussion: "Exit status with --holder, --instance or --token: 0 if the lease has all of them, 3 otherwise."
    )

    @OptionGroup var options: LeaseOptions

    @Option(help: "The expected holder.")
    var holder: String?

    @Option(help: "The expected instance.")
    var instance: String?

    @Option(help: "The expected fencing token.")
    var token: UInt64?

    @OptionGroup var slots: SlotsOption

    func execute() async throws -> Int32 {
        let isInStore: Bool = ServiceLease.storeName != nil
        guard !isInStore || self.slots.slots == 1 else {
            throw LeaseClientError(.notValid, "slots need holdfastd: remove them")
        }
        let status = try await withLeaseSource { source in
            let requests = try self.options.lease.slots(self.slots.slots).map {
                CheckRequest($0, holder: self.holder, instance: self.instance, token: self.token)
            }
            guard requests.count == 1 || self.holder != nil else {
                throw LeaseClientError(.notValid, "--slots requires --holder")
            }
            let statuses = try await source.check(requests)
            return statuses.first(where: \.matches) ?? statuses[0]
        }
        var text = "\(status.lease): \(isInStore ? "no recorded holder" : "free")\(status.isPinned ? ", pinned" : "")"
        if let holder = status.holder {
            text =
                "\(status.lease): \(isInStore ? "recorded holder" : "held by") \(holder)"
                + (status.token.map { ", token \($0)" } ?? "")
            if case let remaining = status.remaining(suffix: " left"), !remaining.isEmpty { text += ", \(remaining)" }
            if status.candidates > 0 { text += ", \(status.candidates) waiting" }
            if let value = status.value { text += ", value \(value)" }
            for (index, candidate) in status.firstCandidates.enumerated() {
                text +=
                    "\n  \(index + 1). \(candidate.holder)"
                    + (candidate.priority > 0 ? ", priority \(candidate.priority)" : "")
            }
        }
        try self.options.output.print(status.json, text: text)
        let hasExpectation = self.holder != nil || self.instance != nil || self.token != nil
        return hasExpectation && !status.matches ? ExitStatus.held : ExitStatus.success
    }
}

struct List: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List the leases that are held or pinned, one page at a time."
    )

    @Option(help: "The namespace. (default: all)")
    var namespace: String?

    @Option(help: "The name or UUID of the model. (default: the one in the configuration)")
    var model: String?

    @Option(help: "Only include leases whose names start with this string.")
    var prefix = ""

    @Option(help: "The maximum number of leases on one page, from 1 to 10000.")
    var limit = 1_000

    @Option(help: "The last lease of the previous page. Requires --namespace.")
    var after: String?

    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard self.after == nil || self.namespace != nil else { throw ValidationError("--after requires --namespace") }
    }

    func execute() async throws -> Int32 {
        let query = ListQuery(
            namespace: self.namespace,
            model: self.model,
            prefix: self.prefix,
            limit: self.limit,
            after: self.after.map { Lease($0, namespace: self.namespace ?? "lease", model: self.model) }
        )
        let page = try await withClient { try await $0.list(query) }
        let rows = page.leases.map { status in
            [
                status.lease.namespace, status.lease.name, status.holder ?? "-", status.token.map { "\($0)" } ?? "-",
                status.remaining(),
            ]
        }
        var text = Terminal.table(["NAMESPACE", "LEASE", "HOLDER", "TOKEN", "LEFT"], rows)
        if page.more, let last = page.leases.last?.lease {
            let others = self.namespace == nil ? "list each namespace separately, and " : ""
            text += "\nthere are more leases: \(others)continue with --namespace \(last.namespace) --after \(last.name)"
        }
        try self.output.print(
            .members([
                "leases": .array(page.leases.map(\.json)), "more": .bool(page.more), "cursor": .text(page.cursor),
            ]),
            text: text
        )
        return ExitStatus.success
    }
}

struct History: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "history",
        abstract: "Show who held a lease recently.",
        discussion: "If the history is full, the cluster first forgets the old tenures of busy leases."
    )

    @OptionGroup var options: LeaseOptions

    func execute() async throws -> Int32 {
        let history = try await withClient { try await $0.storedHistory(self.options.lease) }
        let (tenures, isIncomplete) = (history.tenures, history.isIncomplete)
        func text(_ date: Date?) -> String { date.map { $0.formatted(.iso8601) } ?? "" }
        let json = tenures.map { tenure in
            JSONValue.members([
                "holder": .string(tenure.holder), "instance": .text(tenure.instance), "token": .number(tenure.token),
                "start": .text(tenure.start.map { text($0) }), "end": .text(tenure.end.map { text($0) }),
                "reason": .text(tenure.reason?.rawValue), "released": .bool(tenure.isReleased),
            ])
        }
        let rows = tenures.map { tenure in
            [
                tenure.holder, "\(tenure.token)", text(tenure.start), text(tenure.end),
                tenure.isReleased ? "released" : tenure.reason?.rawValue ?? "held",
            ]
        }
        try self.options.output.print(
            ["lease": .string(self.options.name), "tenures": .array(json), "incomplete": .bool(isIncomplete)],
            text: Terminal.table(["HOLDER", "TOKEN", "START", "END", "STATE"], rows)
                + (isIncomplete ? "\nthe history is incomplete: earlier tenures may be missing" : "")
        )
        return ExitStatus.success
    }
}

struct Wait: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "wait",
        abstract: "Wait until a lease is free.",
        discussion: "Exit status: 0 when the lease is free, 3 if it is still held after --timeout."
    )

    @OptionGroup var options: LeaseOptions

    @Option(help: "The longest time to wait. (default: 1h)", transform: DurationArgument.parse)
    var timeout = DurationArgument(milliseconds: 3_600_000)

    func execute() async throws -> Int32 {
        let isFree = try await withClient { try await $0.wait(self.options.lease, timeout: self.timeout.duration) }
        let outcome = isFree ? "free" : "held"
        try self.options.output.print(
            ["lease": .string(self.options.name), "outcome": .string(outcome)],
            text: "\(self.options.name): \(outcome)"
        )
        return isFree ? ExitStatus.success : ExitStatus.held
    }
}
