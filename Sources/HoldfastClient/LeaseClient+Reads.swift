import HoldfastRPC
import HoldfastWire

/// A request to check who holds a lease.
public struct CheckRequest: Sendable, Hashable {
    /// The lease.
    public var lease: Lease
    /// The expected holder, if any.
    public var holder: String?
    /// The expected instance of the holder, if any. See `ClaimRequest.instance`.
    public var instance: String?
    /// The expected fencing token, if any.
    public var token: UInt64?

    /// Creates a request. `LeaseStatus.matches` is true if the lease has the expected holder, instance and token.
    public init(_ lease: Lease, holder: String? = nil, instance: String? = nil, token: UInt64? = nil) {
        self.lease = lease
        self.holder = holder
        self.instance = instance
        self.token = token
    }

    var json: JSONValue {
        .object(
            self.lease.json([
                "holder": self.holder.map { .string($0) }, "instance": .shownPart(of: self.instance),
                "token": .token(self.token),
            ])
        )
    }
}

/// Selects the held leases that `LeaseClient.list` returns.
public struct ListQuery: Sendable, Hashable {
    /// The namespace, or `nil` for all.
    public var namespace: String?
    /// The name or UUID of the model whose leases are selected, or `nil` for the model in the client's configuration.
    public var model: String?
    /// Selects leases whose names start with this text.
    public var prefix: String
    /// The maximum number of leases on one page, from 1 to 10,000.
    public var limit: Int
    /// The last lease of the previous page, or `nil` for the first page.
    public var after: Lease?

    /// Creates a query. By default, it selects the first 1,000 leases of the configured model.
    public init(
        namespace: String? = nil,
        model: String? = nil,
        prefix: String = "",
        limit: Int = 1_000,
        after: Lease? = nil
    ) {
        self.namespace = namespace
        self.model = model
        self.prefix = prefix
        self.limit = limit
        self.after = after
    }
}

/// One page of the result of `LeaseClient.list`.
public struct LeasePage: Sendable {
    /// The held leases, ordered by namespace and name.
    public var leases: [LeaseStatus]
    /// Whether there are more pages.
    public var more: Bool
    /// The value for `WatchQuery.after` with which a watch returns all changes after this page.
    public var cursor: String?
}

/// The result of `LeaseClient.storedHistory`.
public struct LeaseHistory: Sendable {
    /// The latest tenures of the lease, oldest first.
    public var tenures: [Tenure]
    /// Whether the cluster may have forgotten earlier tenures.
    public var isIncomplete: Bool
}

extension LeaseClient {
    /// Returns the status of each lease, in the order of `requests`. The status includes every operation that was
    /// applied before the call.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func check(
        _ requests: [CheckRequest],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseStatus] {
        guard !requests.isEmpty else { return [] }
        let response = try await self.read("Check", ["leases": .array(requests.map(\.json))], timeout: timeout)
        return try zip(requests, response.results(count: requests.count)).map {
            try LeaseStatus($1, of: $0.lease, cursor: response["cursor"]?.string)
        }
    }

    /// Returns the status of one lease. The status includes every operation that was applied before the call.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func check(
        _ lease: Lease,
        holder: String? = nil,
        instance: String? = nil,
        token: UInt64? = nil,
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeaseStatus {
        try await self.check([CheckRequest(lease, holder: holder, instance: instance, token: token)], timeout: timeout)[
            0
        ]
    }

    /// Returns one page of the held leases, ordered by namespace and name, and whether there are more pages.
    ///
    /// To receive all changes after this page was read, pass the returned `cursor` as `WatchQuery.after`.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func list(
        _ query: ListQuery = .init(),
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeasePage {
        var params: JSONObject = ["prefix": .string(query.prefix), "limit": .int(Int64(query.limit))]
        if let namespace = query.namespace { params.append("namespace", .string(namespace)) }
        if let model = query.model { params.append("model", .string(model)) }
        if let after = query.after { params.append("after", .object(after.json())) }
        let response = try await self.read("List", params, timeout: timeout)
        guard let entries = response["leases"]?.array else {
            throw LeaseClientError.unknownReply("a list has no leases")
        }
        let leases = try entries.map { entry in
            guard let name = entry["lease"]?.string, let namespace = entry["namespace"]?.string else {
                throw LeaseClientError.unknownReply("a lease has no name")
            }
            let lease = Lease(name, namespace: namespace, model: entry["model"]?.string)
            var status = try LeaseStatus(entry, of: lease, cursor: response["cursor"]?.string)
            status.matches = status.holder != nil
            return status
        }
        return LeasePage(leases: leases, more: response["more"]?.bool ?? false, cursor: response["cursor"]?.string)
    }

    /// Returns the latest tenures of a lease, oldest first. To find out whether the cluster has deleted earlier
    /// tenures, use `storedHistory` instead.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func history(_ lease: Lease, timeout: Duration = LeaseClient.defaultTimeout) async throws -> [Tenure] {
        try await self.storedHistory(lease, timeout: timeout).tenures
    }

    /// Returns the latest tenures of a lease, oldest first, and whether the cluster may have forgotten earlier ones.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func storedHistory(_ lease: Lease, timeout: Duration = LeaseClient.defaultTimeout) async throws
        -> LeaseHistory
    {
        let response = try await self.read("History", lease.json(), timeout: timeout)
        guard let tenures = response["tenures"]?.array else {
            throw LeaseClientError.unknownReply("a history has no tenures")
        }
        return LeaseHistory(tenures: try tenures.map { try Tenure($0) }, isIncomplete: response["incomplete"] == true)
    }

    /// Waits until a lease is free. Another client can claim it before you do, so be prepared to wait again.
    ///
    /// If you are a candidate for the lease (see `ClaimRequest.priority`), pass your `holder` and `instance`. Then the
    /// wait also ends when you have got the lease. Without `timeout`, it has no limit.
    ///
    /// - Returns: true if the lease is free. False if no controller has reported this before `timeout` has passed.
    /// - Throws: `LeaseClientError` for errors that waiting cannot fix, or `CancellationError`.
    public func wait(
        _ lease: Lease,
        holder: String? = nil,
        instance: String? = nil,
        timeout: Duration? = nil
    ) async throws -> Bool {
        let expected = CheckRequest(lease, holder: holder, instance: instance)
        let deadline = timeout.map { ContinuousClock.now + $0 }
        while true {
            let wait = min(deadline.map { $0 - .now } ?? Self.pollInterval, Self.pollInterval)
            guard wait > .zero else { return false }
            do {
                if try await self.wait(for: expected, timeout: wait) { return true }
            } catch let error as LeaseClientError where error.mayEndLater {
                try await self.loop.sleep(for: min(error.retryAfter ?? .milliseconds(250), wait))
            }
            // If a whole polling interval has passed without a change, check that the controller still has a leader. A
            // controller without a leader reports no changes, so the wait could continue forever. `check` fails on such
            // a controller, and the client then switches to another one.
            if wait == Self.pollInterval { _ = try? await self.check(lease) }
        }
    }

    /// The time limit of each call that `wait` and `watch` send to a controller. The client notices a failed controller
    /// when this limit has passed.
    static let pollInterval = Duration.seconds(5)

    private func read(_ method: String, _ params: JSONObject, timeout: Duration) async throws -> JSONValue {
        try await self.retrying(until: .now + timeout) { connection, wait in
            try await connection.callLeases(method, params, wait: wait).json
        }
    }

    /// Waits until the lease is free, belongs to the holder in `request`, or has a larger fencing token than
    /// `request.token`. Returns false if `timeout` passes first. If the controller cannot serve requests, this method
    /// throws, and later calls use another controller.
    func wait(for request: CheckRequest, orRevoking: Bool = false, timeout: Duration, longestSilence: Duration? = nil)
        async throws -> Bool
    {
        var item = request.json.object ?? [:]
        if orRevoking { item["revoking"] = true }
        let connection = try await self.connector.connection()
        longestSilence.map(connection.pinger.addLimit)
        defer { longestSilence.map(connection.pinger.removeLimit) }
        do {
            let response = try await connection.poll("Wait", ["leases": [.object(item)]], wait: timeout)
            let result = try response.results(count: 1)[0]
            if let error = result["error"] { throw LeaseClientError(item: error) }
            return result["outcome"]?.string == "free"
        } catch let error as LeaseClientError where error.needsAnotherController {
            await self.connector.stopUsing(connection)
            throw error
        }
    }
}
