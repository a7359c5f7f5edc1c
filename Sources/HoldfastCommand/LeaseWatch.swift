import ArgumentParser
import HoldfastClient
import HoldfastCommandLine
import HoldfastRPC
import HoldfastWire

struct Watch: ClusterCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch",
        abstract: "Print the current holders, and then each change, until interrupted.",
        discussion: """
            Each line has a cursor. To continue after a restart without missing a change, pass the last one as --after. Until the \
            current state is complete, the cursor is 0.0, which prints this state again.

            With --format json, each line is an object with the members kind, lease, namespace, holder, token, value and cursor. \
            The kinds held and free describe the current state. The kinds claimed, expired and revoked are changes. The kind gap \
            means that changes are missing: discard what you know, because the current state follows. After the kind disconnected, \
            the last holders may be wrong. After reconnected, the missed changes follow.
            """
    )

    /// The cursor that is printed with each line of the initial list of leases, except the last line. A user who
    /// resumes from this cursor has received only part of the list. So the watch then reports a gap and prints the
    /// whole list again.
    private static let incompleteState = WatchQuery.beginning

    @Argument(help: "The name of one lease. (default: all leases)")
    var name: String?

    @Option(help: "The namespace. (default: lease if you name a lease, otherwise all)")
    var namespace: String?

    @Option(help: "The name or UUID of the model. (default: the one in the configuration)")
    var model: String?

    @Option(help: "Only include leases whose names start with this string.")
    var prefix = ""

    @Option(help: "Print the changes after this cursor instead of the current state.")
    var after: String?

    @OptionGroup var output: OutputOptions

    private var lease: Lease? { self.name.map { Lease($0, namespace: self.namespace ?? "lease", model: self.model) } }

    func validate() throws {
        guard self.name == nil || self.prefix.isEmpty else { throw ValidationError("use either a name or --prefix") }
    }

    func execute() async throws -> Int32 {
        try await withLeaseSource { source in
            guard let client = source.client else { return try await self.follow(in: source) }
            var query = WatchQuery(
                namespace: self.lease?.namespace ?? self.namespace,
                model: self.model,
                prefix: self.name ?? self.prefix,
                after: self.after
            )
            // The fencing token of each lease in the printed list. The first changes that the cluster sends can be
            // older than that list, and these tokens let the watch recognize such changes.
            var printed: [Lease: UInt64] = [:]
            if query.after == nil { (query.after, printed) = try await self.printState(self.state(client)) }
            while true {
                let answer = try await client.untilAvailable(onContact: { try self.print($0, cursor: query.after) }) {
                    try await client.changes(query, timeout: .seconds(5))
                }
                query.after = answer.cursor
                if answer.hasGap {
                    try self.print(
                        "gap",
                        "some changes are missing; the current state follows",
                        cursor: Self.incompleteState
                    )
                    (query.after, printed) = try self.printState(
                        await client.untilAvailable(onContact: { try self.print($0, cursor: nil) }) {
                            try await self.state(client)
                        }
                    )
                    continue
                }
                for change in answer.changes where self.name == nil || change.lease.name == self.name {
                    if let token = printed[change.lease],
                        change.token < token || change.token == token && change.kind == .claimed
                    {
                        continue
                    }
                    let text = change.kind == .claimed ? "claimed by" : "\(change.kind.rawValue), was held by"
                    try self.print(
                        change.kind.rawValue,
                        text,
                        change.lease,
                        change.holder,
                        change.token,
                        change.value,
                        cursor: change.cursor
                    )
                }
            }
        }
    }

    /// Prints the recorded holder of one lease in a store. A store has no cursors, and does not say why a tenure ends.
    private func follow(in source: LeaseSource) async throws -> Int32 {
        guard let lease = self.lease, self.after == nil else {
            throw LeaseClientError(.notValid, "in a store, name one lease, and leave out --after")
        }
        // As with a cluster, fail if the lease cannot be read at first.
        _ = try await source.check([CheckRequest(lease)])
        let (lines, queue) = AsyncThrowingStream.makeStream(of: (@Sendable () throws -> Void).self)
        async let _: Void = {
            do {
                try await source.follow(lease) { contact in
                    queue.yield { try self.print(contact, cursor: nil) }
                } _: { status in
                    queue.yield { try self.print(status, isInStore: true, cursor: nil) }
                }
            } catch { queue.finish(throwing: error) }
        }()
        for try await printLine in lines { try printLine() }
        return ExitStatus.success
    }

    private func print(_ status: LeaseStatus, isInStore: Bool = false, cursor: String?) throws {
        let (free, held): (String, String) = isInStore ? ("no recorded holder", "recorded holder") : ("free", "held by")
        let (kind, text) = status.holder == nil ? ("free", free) : ("held", held)
        let cursor: String = cursor ?? Self.incompleteState
        try self.print(kind, text, status.lease, status.holder, status.token, status.value, cursor: cursor)
    }

    /// Reads the selected leases. The returned cursor marks the moment before the first page was read.
    private func state(_ client: LeaseClient) async throws -> (leases: [LeaseStatus], cursor: String?) {
        if let lease = self.lease {
            let status = try await client.check(lease)
            return ([status], status.cursor)
        }
        var query = ListQuery(namespace: self.namespace, model: self.model, prefix: self.prefix, limit: 10_000)
        var all = try await client.list(query)
        while all.more {
            query.after = all.leases.last?.lease
            let page = try await client.list(query)
            all.leases += page.leases
            all.more = page.more
        }
        return (all.leases, all.cursor)
    }

    private func printState(_ state: (leases: [LeaseStatus], cursor: String?)) throws -> (
        cursor: String?, tokens: [Lease: UInt64]
    ) {
        var tokens: [Lease: UInt64] = [:]
        for (index, status) in state.leases.enumerated() {
            try self.print(status, cursor: index == state.leases.count - 1 ? state.cursor : nil)
            tokens[Lease(status.lease.name, namespace: status.lease.namespace, model: self.model)] = status.token
        }
        return (state.cursor, tokens)
    }

    private func print(_ contact: ClusterContact, cursor: String?) throws {
        let cursor = cursor ?? Self.incompleteState
        switch contact {
        case .lost(let problem):
            try self.print("disconnected", "disconnected, so holders may have changed (\(problem))", cursor: cursor)
        case .regained: try self.print("reconnected", "reconnected", cursor: cursor)
        }
    }

    private func print(
        _ kind: String,
        _ text: String,
        _ lease: Lease? = nil,
        _ holder: String? = nil,
        _ token: UInt64? = nil,
        _ value: String? = nil,
        cursor: String
    ) throws {
        let parts = [
            lease.map { "\($0.namespace)/\($0): " }, text, holder.map { " \($0)" }, token.map { ", token \($0)" },
            value.map { ", value \($0)" }, ", cursor \(cursor)",
        ]
        try self.output.print(
            .members([
                "kind": .string(kind), "lease": .text(lease?.name), "namespace": .text(lease?.namespace),
                "holder": .text(holder), "token": .number(token), "value": .text(value), "cursor": .string(cursor),
            ]),
            text: parts.compactMap { $0 }.joined()
        )
    }
}
