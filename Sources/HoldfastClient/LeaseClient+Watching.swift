import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

/// A change of the holder of a lease.
public struct LeaseChange: Sendable, Hashable {
    /// How the lease changed.
    @nonexhaustive public enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
        /// The lease was free, and a holder got it.
        case claimed
        /// The holder did not extend the lease in time.
        case expired
        /// The holder or an operator revoked the lease.
        case revoked
    }

    /// How the lease changed.
    public var kind: Kind
    /// The lease.
    public var lease: Lease
    /// The new holder if the lease was claimed. Otherwise the holder that lost the lease.
    public var holder: String
    /// The holder's fencing token.
    public var token: UInt64
    /// The text that the holder has published, if any. See `ClaimRequest.value`.
    public var value: String?
    /// Marks the position after this change. See `WatchQuery.after`.
    public var cursor: String
}

/// Changes of leases in the order in which they happened, and a cursor for requesting the next changes.
public struct LeaseChanges: Sendable, Hashable {
    /// The changes. Empty if there was no change before the time limit. Can also be empty if `hasGap` is true.
    public var changes: [LeaseChange]
    /// Marks the position after these changes. To receive the next changes, use it as `WatchQuery.after`. All
    /// controllers accept it.
    public var cursor: String
    /// Whether changes after the requested position may be missing, because the controller does not store them. If so,
    /// list the leases to find their current holders.
    public var hasGap: Bool
}

/// Reports that a watch has lost or regained its contact with the cluster.
@nonexhaustive public enum ClusterContact: Sendable, Hashable {
    /// No controller can answer, so the last known holder may be wrong. The text describes the problem.
    case lost(String)
    /// The cluster answers again. The changes that have happened in the meantime follow.
    case regained
}

/// Selects the changes that `LeaseClient.changes` and `LeaseClient.watch` return.
public struct WatchQuery: Sendable, Hashable {
    /// A cursor that is before all changes. The first response for this cursor has `LeaseChanges.hasGap` set.
    package static let beginning = "0.0"

    /// The namespace, or `nil` for all.
    public var namespace: String?
    /// The name or UUID of the model, or `nil` for the model in the client's configuration.
    public var model: String?
    /// Selects leases whose names start with this text.
    public var prefix: String
    /// Selects only changes after this position. Use the `LeaseChanges.cursor` of an earlier response. `nil` selects
    /// only changes that happen after the controller has received the call.
    public var after: String?
    /// The maximum number of changes in one response, from 1 to 10,000.
    public var limit: Int

    /// Creates a query. By default, it selects future changes of all leases.
    public init(
        namespace: String? = nil,
        model: String? = nil,
        prefix: String = "",
        after: String? = nil,
        limit: Int = 1_000
    ) {
        self.namespace = namespace
        self.model = model
        self.prefix = prefix
        self.after = after
        self.limit = limit
    }
}

extension LeaseClient {
    /// Returns the selected changes. If there are none yet, waits for the first one until `timeout` has passed, but at
    /// most for 60 s. If nothing changes in this time, the result contains no changes.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func changes(_ query: WatchQuery, timeout: Duration = .seconds(30)) async throws -> LeaseChanges {
        try await self.changes(query, wait: timeout, timeout: timeout)
    }

    /// Returns the next changes. If there are none yet, the controller waits for a change, but at most for the time
    /// `wait`.
    private func changes(_ query: WatchQuery, wait: Duration, timeout: Duration) async throws -> LeaseChanges {
        var params: JSONObject = ["prefix": .string(query.prefix), "limit": .int(Int64(query.limit))]
        if let namespace = query.namespace { params.append("namespace", .string(namespace)) }
        if let model = query.model { params.append("model", .string(model)) }
        if let after = query.after { params.append("after", .string(after)) }
        let response = try await self.retrying(until: .now + timeout) { connection, _ in
            try await connection.poll("Watch", params, wait: wait)
        }
        guard let entries = response["changes"]?.array, let cursor = response["cursor"]?.string else {
            throw LeaseClientError.unknownReply("changes have no cursor")
        }
        let changes = try entries.map { entry in
            guard let kind = entry["kind"]?.string.flatMap(LeaseChange.Kind.init), let name = entry["lease"]?.string,
                let namespace = entry["namespace"]?.string, let holder = entry["holder"]?.string,
                let token = entry["token"]?.int.flatMap({ UInt64(exactly: $0) })
            else { throw LeaseClientError.unknownReply("a change is incomplete") }
            return LeaseChange(
                kind: kind,
                lease: Lease(name, namespace: namespace, model: query.model),
                holder: holder,
                token: token,
                value: entry["value"]?.string,
                cursor: entry["cursor"]?.string ?? cursor
            )
        }
        return LeaseChanges(changes: changes, cursor: cursor, hasGap: response["gap"]?.bool ?? false)
    }

    /// Calls `body` for all changes, in order, until `body` throws an error or the task is cancelled. If changes are
    /// missing, `LeaseChanges.hasGap` is true. `onContact` is called when an outage begins and ends.
    ///
    /// - Throws: the error of `body`, `LeaseClientError` for errors that another attempt cannot fix, or
    ///   `CancellationError`.
    public func watch(
        _ query: WatchQuery = .init(),
        _ body: (LeaseChanges) async throws -> Void,
        onContact: (ClusterContact) throws -> Void = { _ in }
    ) async throws {
        var query = query
        self.watchCount.withLock { $0 += 1 }
        defer { self.watchCount.withLock { $0 -= 1 } }
        while true {
            // Let each call wait longer if this client has many watches. The client still detects a failed controller
            // quickly: each wait has a random length, so one of the many calls ends soon.
            let longest = Double(min(1 + self.watchCount.withLock { $0 } / 10, 11))
            // The first call has no cursor yet, so it waits for only 1 ms, just to get one. Each later call continues
            // from the cursor of the previous response, so no change is lost between two calls.
            let wait = query.after == nil ? .milliseconds(1) : Self.pollInterval * Double.random(in: 1...longest)
            let answer = try await self.untilAvailable(onContact: onContact) {
                try await self.changes(query, wait: wait, timeout: Self.pollInterval)
            }
            query.after = answer.cursor
            if !answer.changes.isEmpty || answer.hasGap { try await body(answer) }
        }
    }

    /// Calls `body` with the current status of a lease, and again whenever a tenure has begun or ended.
    ///
    /// `body` always receives the latest status, so it can miss a short tenure. Use `watch` to see every change. The
    /// method runs until `body` throws an error or the task is cancelled, and continues after an outage of the cluster.
    /// `onContact` is called when an outage begins and ends.
    ///
    /// - Throws: the error of `body`, `LeaseClientError` for errors that another attempt cannot fix, or
    ///   `CancellationError`.
    public func follow(
        _ lease: Lease,
        _ body: (LeaseStatus) async throws -> Void,
        onContact: (ClusterContact) throws -> Void = { _ in }
    ) async throws {
        var status = try await self.untilAvailable(onContact: onContact) { try await self.check(lease) }
        try await body(status)
        let query = WatchQuery(
            namespace: lease.namespace,
            model: lease.model,
            prefix: lease.name,
            after: status.cursor ?? WatchQuery.beginning
        )
        try await self.watch(query) { answer in
            guard answer.hasGap || answer.changes.contains(where: { $0.lease.name == lease.name }) else { return }
            let previous = status.token
            status = try await self.untilAvailable(onContact: onContact) { try await self.check(lease) }
            if status.token != previous { try await body(status) }
        } onContact: {
            try onContact($0)
        }
    }

    /// Repeats `call` until it succeeds, or fails with an error that is not temporary. Calls `onContact` when an outage
    /// of the cluster begins and ends.
    package func untilAvailable<Value>(onContact: (ClusterContact) throws -> Void, _ call: () async throws -> Value)
        async throws -> Value
    {
        try await self.untilAvailable {
            do { return try await call() } catch let error as LeaseClientError
                where error.mayEndLater && !error.isOverQuota
            {
                // Find out whether the whole cluster is down, or only one controller. To do so, check an arbitrary
                // lease. `check` tries the other controllers too, and succeeds only if the cluster has a leader.
                do { _ = try await self.check("any") } catch let failure as LeaseClientError where failure.mayEndLater {
                    try onContact(.lost(failure.message))
                    _ = try await self.untilAvailable { try await self.check("any") }
                    try onContact(.regained)
                } catch is LeaseClientError {
                    // Ignore a permanent error of `check`, because it does not indicate an outage. If the cause also
                    // affects `call`, the next attempt of `call` throws that error.
                }
                throw error
            }
        }
    }

    /// Repeats `call` until it succeeds, or fails with an error that is not temporary.
    package func untilAvailable<Value>(_ call: () async throws -> Value) async throws -> Value {
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(2))
        while true {
            do { return try await call() } catch let error as LeaseClientError where error.mayEndLater {
                try await self.loop.sleep(for: max(backoff.next(), error.retryAfter ?? .zero))
            }
        }
    }
}
