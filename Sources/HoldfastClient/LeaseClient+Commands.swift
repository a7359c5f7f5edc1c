import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

// Methods that accept an array of requests return one result for each request, in the same order. If a controller stops
// responding or cannot reach the leader, the client repeats the operations through another controller, within the
// call's `timeout`. Each operation keeps its id, so that it is applied at most once.
extension LeaseClient {
    /// Claims leases. A claim succeeds only if the lease is free, or if the same holder already has it.
    ///
    /// - Throws: `LeaseClientError` if no controller accepted the call, or `CancellationError`.
    public func claim(
        _ requests: [ClaimRequest],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseResult] { try await self.perform("Claim", requests, timeout) }

    /// Extends leases. This fails for an expired lease, which must be claimed again.
    ///
    /// - Throws: `LeaseClientError` if no controller accepted the call, or `CancellationError`.
    public func extend(
        _ requests: [ClaimRequest],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseResult] { try await self.perform("Extend", requests, timeout) }

    /// Revokes leases, so that others can claim them. `RevokeRequest` explains when a revoked lease becomes free.
    ///
    /// - Throws: `LeaseClientError` if no controller accepted the call, or `CancellationError`.
    public func revoke(
        _ requests: [RevokeRequest],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseResult] { try await self.perform("Revoke", requests, timeout) }

    /// Pins leases, so that they do not expire.
    ///
    /// - Throws: `LeaseClientError` if no controller accepted the call, or `CancellationError`.
    public func pin(
        _ requests: [PinRequest],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseResult] { try await self.perform("Pin", requests, timeout) }

    /// Removes pins. A lease can expire again when it has no pins left.
    ///
    /// - Throws: `LeaseClientError` if no controller accepted the call, or `CancellationError`.
    public func unpin(
        _ requests: [PinRequest],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseResult] { try await self.perform("Unpin", requests, timeout) }

    // MARK: Single operations

    /// Claims one lease. The claim succeeds only if the lease is free, or if the same holder already has it. If another
    /// holder has the lease, the outcome is `held`, and no error is thrown. The duration can be 2 s to 24 h.
    /// `ClaimRequest` explains `instance`.
    ///
    /// - Throws: `LeaseClientError` if the request is not valid or no controller accepted it, or `CancellationError`.
    public func claim(
        _ lease: Lease,
        holder: String,
        instance: String? = nil,
        for duration: Duration,
        operation: OperationID = .init(),
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeaseResult {
        let request = ClaimRequest(lease, holder: holder, instance: instance, for: duration, operation: operation)
        return try await self.claim(request, timeout: timeout)
    }

    package func claim(_ request: ClaimRequest, timeout: Duration) async throws -> LeaseResult {
        try await self.performOne("Claim", request, timeout)
    }

    /// Extends one lease. This fails for an expired lease, which must be claimed again. The duration can be 2 s to
    /// 24 h. `ClaimRequest` explains `instance` and `token`.
    ///
    /// - Throws: `LeaseClientError` if the request is not valid or no controller accepted it, or `CancellationError`.
    public func extend(
        _ lease: Lease,
        holder: String,
        instance: String? = nil,
        token: UInt64? = nil,
        for duration: Duration,
        operation: OperationID = .init(),
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeaseResult {
        let request = ClaimRequest(
            lease,
            holder: holder,
            instance: instance,
            token: token,
            for: duration,
            operation: operation
        )
        return try await self.performOne("Extend", request, timeout)
    }

    /// Revokes one lease, so that others can claim it. `RevokeRequest` explains when a revoked lease becomes free.
    ///
    /// - Throws: `LeaseClientError` if the request is not valid or no controller accepted it, or `CancellationError`.
    public func revoke(
        _ lease: Lease,
        holder: String? = nil,
        instance: String? = nil,
        token: UInt64? = nil,
        force: Bool = false,
        operation: OperationID = .init(),
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeaseResult {
        let request = RevokeRequest(
            lease,
            holder: holder,
            instance: instance,
            token: token,
            force: force,
            operation: operation
        )
        return try await self.performOne("Revoke", request, timeout)
    }

    /// Pins one lease, so that it does not expire. See `PinRequest`.
    ///
    /// - Throws: `LeaseClientError` if the request is not valid or no controller accepted it, or `CancellationError`.
    public func pin(
        _ lease: Lease,
        entity: String? = nil,
        operation: OperationID = .init(),
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeaseResult {
        try await self.performOne("Pin", PinRequest(lease, entity: entity, operation: operation), timeout)
    }

    /// Removes the pin of `entity` from one lease, or all pins if `force` is true. The lease can expire again when it
    /// has no pins left. See `PinRequest`.
    ///
    /// - Throws: `LeaseClientError` if the request is not valid or no controller accepted it, or `CancellationError`.
    public func unpin(
        _ lease: Lease,
        entity: String? = nil,
        force: Bool = false,
        operation: OperationID = .init(),
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> LeaseResult {
        let request = PinRequest(lease, entity: entity, force: force, operation: operation)
        return try await self.performOne("Unpin", request, timeout)
    }

    // MARK: Unknown outcomes

    /// Finds out whether earlier operations were applied. The cluster can answer only if it also receives the time
    /// limit of each operation. This limit is stored in the `OperationID` that was used to send the operation. So pass
    /// that value, and not a new one with the same text.
    ///
    /// - Returns: one result for each operation. The outcome `never` means that the operation was not applied and never
    ///   will be. The outcome `unknown` usually means that the cluster does not store the result any more.
    /// - Throws: `CancellationError`, or `LeaseClientError`. The code is `notValid` if one of the operations was not
    ///   sent, or was sent without a time limit.
    public func resolve(
        _ operations: [(lease: Lease, operation: OperationID)],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> [LeaseResult] { try await self.resolve(operations, until: .now + timeout) }

    private func resolve(
        _ operations: [(lease: Lease, operation: OperationID)],
        until deadline: ContinuousClock.Instant
    ) async throws -> [LeaseResult] {
        guard !operations.isEmpty else { return [] }
        let items = try operations.map { lease, operation -> JSONValue in
            guard let limit = operation.sentLimit else {
                throw LeaseClientError(.notValid, "operation \(operation) was not sent with a time limit")
            }
            return .object(lease.json(["operation-id": .string(operation.text), "not-after-ms": .int(limit)]))
        }
        var results: [LeaseResult] = []
        do {
            try await self.retrying(until: deadline) { connection, wait in
                let response = try await connection.callLeases("Resolve", ["leases": .array(items)], wait: wait)
                results = try zip(operations, response.json.results(count: items.count)).map { operation, json in
                    try LeaseResult(json, of: operation.lease, operation.operation)
                }
                guard let rejected = results.first(where: \.wasRejectedTemporarily) else { return }
                var error = LeaseClientError(.refused, "the cluster rejected the query", protocolCode: "try again")
                error.retryAfter = rejected.retryAfter
                throw error
            }
        } catch let error as LeaseClientError {
            // Throw the error only if no attempt has returned results. Otherwise return the latest results, in which
            // the unresolved operations have the outcome `unknown`.
            if results.isEmpty { throw error }
        }
        return results
    }
}

// MARK: - Sending operations

extension LeaseResult {
    /// Whether the cluster has rejected the request without processing it, but could accept another attempt.
    fileprivate var wasRejectedTemporarily: Bool {
        ["try-again", "not-leader", "stopping", "overloaded"].contains(self.reason)
    }

    /// Turns a rejection into the outcome `unknown`. Call this if another attempt of the operation may be in the Raft
    /// log and be applied later.
    mutating func allowForOtherAttempt() {
        // These reasons are final, because the cluster returns them only when it has processed the operation from the
        // log.
        let isFromLog = ["not-held", "no-session", "revoking", "closed"].contains(self.reason)
        if (self.outcome == .refused || self.outcome == .never) && !isFromLog { self.outcome = .unknown }
    }
}

/// One operation of a call, with the result of its latest attempt.
private struct PendingOperation {
    let request: any LeaseRequest
    private(set) var result: LeaseResult?
    /// Whether an earlier attempt of this call had an unknown outcome. If so, the cluster may still apply the
    /// operation.
    private var mayBeApplied = false
    /// Whether the client should repeat the operation, with the same id.
    private(set) var needsAnotherAttempt = true
    /// Whether this call is the first one to send the operation. Only the first call may replace the operation's time
    /// limit. If an earlier call has sent the operation, the program may rely on the limit that was sent then.
    let isNew: Bool

    init(_ request: any LeaseRequest) {
        self.request = request
        self.isNew = !request.operation.isLimitChosen
    }

    mutating func record(_ result: LeaseResult, hasOtherAttempt: Bool = false) {
        var result = result
        if self.mayBeApplied || hasOtherAttempt { result.allowForOtherAttempt() }
        // A controller that is overloaded or has no leader rejects an operation without checking whether an earlier
        // call with the same id was applied. So if an earlier call may have put the operation into the Raft log, turn
        // such a rejection into the outcome `unknown`. Report other rejections unchanged, so that the caller can try
        // again with a new id.
        let isOnlyForThisAttempt =
            result.wasRejectedTemporarily || ["deadline-exceeded", "abandoned"].contains(result.reason)
        self.request.operation.mayBeInLog.withLock { mayBeInLog in
            if mayBeInLog, isOnlyForThisAttempt { result.outcome = .unknown }
            if result.outcome != .never, result.outcome != .refused { mayBeInLog = true }
        }
        if result.outcome == .unknown { self.mayBeApplied = true }
        if let duration = self.request.requestedDuration { result.setSafeUntil(requested: duration) }
        self.needsAnotherAttempt =
            switch result.outcome {
            case .applied, .held, .refused: false
            // The time limit of a new operation passes this early only if it came from an outdated controller.
            case .never: result.wasRejectedTemporarily || result.reason == "expired" && self.isNew
            // Do not repeat the operation if its time limit has passed (`expired`) or if it is not valid (`invalid`).
            case .unknown: !["expired", "invalid"].contains(result.reason)
            }
        self.result = result
    }

    /// Replaces an unknown outcome with the result that the cluster has stored.
    mutating func resolve(_ result: LeaseResult) {
        var result = result
        if let duration = self.request.requestedDuration {
            // Until a cluster has switched to log entries of version 10, it resolves a denied claim or extension as
            // `applied` without a fencing token.
            if result.outcome == .applied, result.token == nil { result.outcome = .never }
            result.setSafeUntil(requested: duration)
        }
        self.result = result
    }
}

extension LeaseClient {
    private func performOne(_ method: String, _ request: some LeaseRequest, _ timeout: Duration) async throws
        -> LeaseResult
    {
        try await self.perform(method, [request], timeout)[0].validated()
    }

    private func perform(_ method: String, _ requests: [some LeaseRequest], _ timeout: Duration) async throws
        -> [LeaseResult]
    {
        guard !requests.isEmpty else { return [] }
        self.connector.retries.withLock { $0.addCall() }
        let deadline = ContinuousClock.now + timeout
        var operations = requests.map { PendingOperation($0) }
        do {
            // Begin no attempt in the last quarter of `timeout`. That time is reserved for finding out unknown outcomes
            // in `resolveUnknown`.
            try await self.retrying(until: deadline, reserving: timeout / 4) { connection, wait in
                try await self.send(method, &operations, on: connection, timeout: timeout, wait: wait)
                guard operations.contains(where: \.needsAnotherAttempt) else { return }
                var error = LeaseClientError(.refused, "some operations were not applied", protocolCode: "try again")
                error.retryAfter = operations.compactMap { $0.needsAnotherAttempt ? $0.result?.retryAfter : nil }.max()
                throw error
            }
        } catch let error as LeaseClientError {
            guard operations.contains(where: { $0.result != nil }) else { throw error }
        }
        await self.resolveUnknown(&operations, until: deadline)
        // Every operation has a result here. The first attempt that recorded results recorded one for each operation.
        // If there was no such attempt, the `catch` above has thrown the error.
        return operations.compactMap(\.result)
    }

    /// Makes one attempt: sends the operations to one controller, and records their results. The first attempt contains
    /// all operations, and later attempts contain only those that must be repeated.
    private func send(
        _ method: String,
        _ operations: inout [PendingOperation],
        on connection: ControllerConnection,
        timeout: Duration,
        wait: Duration
    ) async throws {
        if self.connector.globalTime.isOutdated(), operations.contains(where: { !$0.request.operation.isLimitChosen }) {
            try await connection.updateGlobalTime(wait: wait)
        }
        let open = operations.indices.filter { operations[$0].needsAnotherAttempt }
        for index in open where operations[index].isNew {
            operations[index].request.operation.discardPassedLimit(now: self.connector.globalTime)
        }
        let items = open.map {
            operations[$0].request.item(for: method, timeout: timeout, now: self.connector.globalTime)
        }
        do {
            let response = try await connection.callLeases(method, ["leases": .array(items)], wait: wait)
            for (index, json) in zip(open, try response.json.results(count: open.count)) {
                let request = operations[index].request
                var result = try LeaseResult(json, of: request.lease, request.operation)
                // Copy the holder from the request. The controller omits the holder from the result of a granted claim,
                // because this client has asked for brief results when it logged in.
                if result.outcome == .applied, result.holder == nil, let claim = request as? ClaimRequest {
                    (result.holder, result.instance) = (claim.holder, claim.instance)
                }
                operations[index].record(result, hasOtherAttempt: response.hasOtherAttempt)
            }
        } catch let error as LeaseClientError where !error.isRejection {
            // The controller may have received the operations, so their outcome is unknown.
            for index in open where operations[index].needsAnotherAttempt {
                let request = operations[index].request
                operations[index].record(
                    LeaseResult(request.lease, .unknown, operation: request.operation, reason: error.message)
                )
            }
            throw error
        } catch let error as CancellationError {
            for index in open { operations[index].request.operation.mayBeInLog.withLock { $0 = true } }
            throw error
        }
    }

    /// Requests the results of operations whose outcome is unknown. If that fails, the outcomes stay unknown.
    private func resolveUnknown(
        _ operations: inout [PendingOperation],
        until deadline: ContinuousClock.Instant
    ) async {
        let unknown = operations.indices.filter {
            operations[$0].result?.outcome == .unknown && operations[$0].request.operation.sentLimit != nil
        }
        let lookups = unknown.map { (operations[$0].request.lease, operations[$0].request.operation) }
        guard !lookups.isEmpty, let results = try? await self.resolve(lookups, until: deadline) else { return }
        for (index, result) in zip(unknown, results) where result.outcome != .unknown {
            operations[index].resolve(result)
        }
    }
}

extension JSONValue {
    /// Returns the results in a response. Throws if their number is not `count`.
    func results(count: Int) throws(LeaseClientError) -> [JSONValue] {
        guard let results = self["results"]?.array, results.count == count else {
            throw .unknownReply("it should have \(count) results")
        }
        return results
    }
}
