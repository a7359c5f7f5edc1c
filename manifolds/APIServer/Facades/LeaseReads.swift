import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

/// The read-only methods of the `Lease` facade.
enum LeaseReads {
    // MARK: Check

    private struct Query: Sendable {
        var key: LeaseKey
        var holder: String?
        var instance: String?
        var token: FencingToken?

        func matches(_ grant: Grant) -> Bool {
            // Compare bytes, as the replicated state does. `==` would also accept a different encoding of the same
            // characters.
            (self.holder.map { $0.utf8.elementsEqual(grant.holder.name.utf8) } ?? true)
                && (self.instance.map { $0.utf8.elementsEqual((grant.holder.instance ?? "").utf8) } ?? true)
                && (self.token == nil || self.token == grant.token)
        }
    }

    static func check(_ call: FacadeCall) async throws(RPCFailure) -> RPCResult {
        let bulk = try BulkParameters(call.parameters)
        let (queries, invalid) = InvalidItems.decode(bulk.items) { value throws(RPCFailure) in
            let item = try LeaseItem(value, knowing: ["holder", "instance", "token"], models: call.client.models)
            return Query(
                key: item.key,
                holder: try item.fields.text("holder", bytes: LeaseCallLimits.nameBytes),
                instance: try item.instance(),
                token: try item.fields.whole("token", in: 0...LeaseCallLimits.largestInteger, unit: "tokens").map {
                    FencingToken(UInt64($0))
                }
            )
        }
        let cursor = call.services.cursor
        var records: [LeaseRecord?] = []
        if !queries.isEmpty {
            records = try await call.services.read(timeout: bulk.timeout) { leases, timeout in
                try await leases.check(queries.map(\.key), timeout: timeout)
            }
        }
        let (found, globalTime) = (records, call.services.globalTime)
        return .writing {
            $0.writeResults(zip(queries, found), invalid, globalTime: globalTime, cursor: cursor) { text, item in
                let (query, record) = item
                text.writeMember("{\"lease\":", query.key.name)
                if let record, let grant = record.grant {
                    text.writeStaticString(",\"outcome\":\"held\"")
                    text.writeGrant(grant)
                    text.writeMember(",\"pinned\":", record.isPinned)
                    if record.isRevoking { text.writeMember(",\"revoking\":", true) }
                    text.writeMember(",\"candidates\":", UInt64(record.candidates))
                    if let start = record.start { text.writeMember(",\"start-ms\":", start) }
                    for (index, candidate) in record.firstCandidates.enumerated() {
                        text.writeStaticString(index == 0 ? ",\"first-candidates\":[" : ",")
                        text.writeMember("{\"priority\":", UInt64(candidate.priority))
                        text.writeHolder(candidate.holder)
                        text.writeStaticString(index == record.firstCandidates.count - 1 ? "}]" : "}")
                    }
                } else {
                    text.writeStaticString(",\"outcome\":\"free\"")
                    if record != nil { text.writeMember(",\"pinned\":", true) }
                }
                text.writeMember(",\"matches\":", record?.grant.map(query.matches) ?? false)
                text.writeStaticString("}")
            }
        }
    }

    // MARK: List

    static func list(_ call: FacadeCall) async throws(RPCFailure) -> RPCResult {
        let parameters = try PageParameters(
            call,
            timeouts: LeaseCallLimits.timeoutMilliseconds,
            defaultTimeout: LeaseCallLimits.defaultTimeoutMilliseconds,
            unit: "leases",
            knowing: ["search"]
        )
        var query = LeaseQuery(
            namespace: parameters.namespace,
            model: parameters.model,
            prefix: parameters.prefix,
            after: try self.lastKey(
                parameters,
                models: ModelAccess(defaultUUID: parameters.model, find: call.client.models.find)
            ),
            // Request one more lease than needed, to find out whether there is another page.
            limit: parameters.limit + 1
        )
        query.search = try parameters.fields.text("search", bytes: 0...LeaseLimits.searchBytes) ?? ""
        let cursor = call.services.cursor
        let records = try await call.services.read(timeout: parameters.timeout) { leases, timeout in
            try await leases.list(query, timeout: timeout)
        }
        let globalTime = call.services.globalTime
        return .writing { text in
            text.writeStaticString("{\"leases\":[")
            let end = text.writerIndex + LeaseCallLimits.listBytes
            var count = 0
            for record in records.prefix(parameters.limit) where text.writerIndex < end {
                defer { count += 1 }
                text.writeMember(count > 0 ? ",{\"namespace\":" : "{\"namespace\":", record.key.namespace)
                text.writeMember(",\"model\":", record.key.model)
                text.writeMember(",\"lease\":", record.key.name)
                if let grant = record.grant { text.writeGrant(grant) }
                if record.isRevoking { text.writeMember(",\"revoking\":", true) }
                text.writeMember(",\"pinned\":", record.isPinned)
                text.writeStaticString("}")
            }
            text.writeMember("],\"more\":", records.count > count)
            text.writeEnd(globalTime, cursor: cursor)
        }
    }

    /// Reads the parameter `after`, which identifies the last lease of the previous page.
    ///
    /// `after` can be an object with `lease`, `namespace` and `model`, for example the last entry of the previous page.
    /// If the call lists only one namespace, `after` can also be the name of the lease.
    private static func lastKey(_ parameters: PageParameters, models: ModelAccess) throws(RPCFailure) -> LeaseKey? {
        switch parameters.fields.raw("after") {
        case nil:
            return nil
        case .object(let object)?:
            return try Fields(.object(object), knowing: nil, of: "\"after\"").leaseKey(models: models)
        case .string?:
            guard let namespace = parameters.namespace else {
                throw .notValid("\"after\" must be an object with lease and namespace when no \"namespace\" is given")
            }
            let name = try parameters.fields.requiredText("after", bytes: LeaseCallLimits.nameBytes)
            return LeaseKey(namespace: namespace, model: parameters.model, name: name)
        case .some:
            throw .notValid("\"after\" must be a lease's name or an object")
        }
    }

    // MARK: History

    /// Returns the latest tenures of one lease, oldest first. The dates are in milliseconds since 1970.
    static func history(_ call: FacadeCall) async throws(RPCFailure) -> RPCResult {
        let item = try LeaseItem(call.parameters, knowing: ["timeout-ms"], models: call.client.models)
        let tokensAbove = call.tokensAbove(in: item.key.model)
        let tenures = try await call.services.read(timeout: try item.fields.timeout()) { leases, timeout in
            try await leases.history(item.key, timeout: timeout).filter { $0.token > tokensAbove }
        }
        let isIncomplete =
            call.services.raft.current?.read { $0.history }.mayLackEntries(of: item.key.model) == true
            || tenures.contains { $0.start == nil }
        return .writing { text in
            text.writeStaticString("{\"tenures\":[")
            for (index, tenure) in tenures.enumerated() {
                text.writeMember(index > 0 ? ",{\"token\":" : "{\"token\":", tenure.token.rawValue)
                text.writeHolder(tenure.holder)
                if let start = tenure.start { text.writeMember(",\"start-ms\":", start) }
                if let end = tenure.end { text.writeMember(",\"end-ms\":", end) }
                if let reason = tenure.reason { text.writeMember(",\"reason\":", reason.rawValue) }
                if tenure.isReleased { text.writeMember(",\"released\":", true) }
                text.writeStaticString("}")
            }
            text.writeStaticString(isIncomplete ? "],\"incomplete\":true}" : "]}")
        }
    }

    // MARK: Watch

    /// Returns the changes of lease holders after the position that the client sends as `after`. Without `after`,
    /// returns only future changes. If there are no changes yet, waits for the first one until the time-out, but at
    /// most for one minute.
    static func watch(_ call: FacadeCall) async throws(RPCFailure) -> RPCResult {
        let parameters = try PageParameters(
            call,
            timeouts: LeaseCallLimits.waitMilliseconds,
            defaultTimeout: LeaseCallLimits.defaultWatchMilliseconds,
            unit: "changes"
        )
        var after: WatchCursor?
        if let text = try parameters.fields.text("after", bytes: 1...64) {
            after = WatchCursor(text: text)
            if after == nil { throw .notValid("\"after\" must be a cursor from an earlier response") }
        }
        var query = WatchQuery(
            namespace: parameters.namespace,
            model: parameters.model,
            prefix: parameters.prefix,
            after: after,
            limit: parameters.limit
        )
        query.tokensAbove = call.tokensAbove(in: query.model)
        let answer = try await call.services.read(timeout: parameters.timeout) { leases, timeout in
            try await leases.watch(query, timeout: timeout)
        }
        let globalTime = call.services.globalTime
        return .writing { text in
            text.writeStaticString("{\"changes\":[")
            let (budget, start) = (call.client.quota.scans, text.writerIndex)
            lazy var isOverBudget = budget.map { $0.charge(0) > .zero } ?? false
            var count = 0
            for change in answer.changes {
                let bytes = text.writerIndex - start
                if bytes > LeaseCallLimits.freeWatchBytes, isOverBudget || bytes > LeaseCallLimits.watchBytes { break }
                defer { count += 1 }
                text.writeMember(count > 0 ? ",{\"kind\":" : "{\"kind\":", change.kind.rawValue)
                text.writeMember(",\"lease\":", change.key.name)
                text.writeMember(",\"namespace\":", change.key.namespace)
                text.writeHolder(change.holder)
                text.writeMember(",\"token\":", change.token.rawValue)
                text.writeMember(",\"cursor\":", change.cursor.text)
                text.writeStaticString("}")
            }
            let charged = text.writerIndex - start - LeaseCallLimits.freeWatchBytes
            if charged > 0, !isOverBudget { _ = budget?.charge(charged) }
            let cursor = count < answer.changes.count ? answer.changes[count - 1].cursor : answer.cursor
            text.writeMember("],\"cursor\":", cursor.text)
            text.writeMember(",\"gap\":", answer.gap)
            text.writeEnd(globalTime)
        }
    }

    // MARK: Wait

    /// Waits until each of the leases is free. See `LeaseItem.waitCondition` for other events that end a wait.
    static func wait(_ call: FacadeCall, _ reply: RPCReply) throws(RPCFailure) {
        let bulk = try BulkParameters(call.parameters, timeouts: LeaseCallLimits.waitMilliseconds)
        let (waits, invalid) = InvalidItems.decode(bulk.items) { value throws(RPCFailure) in
            let item = try LeaseItem(
                value,
                knowing: ["holder", "instance", "token", "revoking"],
                models: call.client.models
            )
            return (key: item.key, condition: try item.waitCondition())
        }
        call.whenFree(waits, timeout: bulk.timeout) { result in
            switch result {
            case .success(let outcomes):
                let globalTime = call.services.globalTime
                let lastID = call.services.currentIdentity.lastID
                reply.succeed {
                    $0.writeResults(zip(waits, outcomes), invalid, globalTime: globalTime, lastID: lastID) {
                        text,
                        item in
                        text.writeMember("{\"lease\":", item.0.key.name)
                        // The outcome is `held` after a time-out, and `free` in all other cases. So it is also `free`
                        // if the lease is still held, but the wait's additional condition was met. The field `event`
                        // then says what happened.
                        text.writeMember(",\"outcome\":", item.1 == .timedOut ? "held" : "free")
                        if item.1 == .conditionMet {
                            let event = if case .held = item.0.condition { "granted" } else { "changed" }
                            text.writeMember(",\"event\":", event)
                        }
                        text.writeStaticString("}")
                    }
                }
            case .failure(let failure): reply.fail(failure)
            }
        }
    }
}

extension FacadeCall {
    fileprivate func tokensAbove(in model: String) -> FencingToken {
        FencingToken(self.services.accounts.current.modelsByName[model]?.tokensAbove ?? 0)
    }

    /// Waits until each of the leases has been free at least once, or has met its condition, or until the time-out.
    ///
    /// - Parameter completion: called exactly once, from any thread.
    func whenFree(
        _ waits: [(key: LeaseKey, condition: WaitCondition)],
        timeout: Duration?,
        _ completion: @escaping @Sendable (Result<[WaitOutcome], RPCFailure>) -> Void
    ) {
        struct State: Sendable {
            var outcomes: [WaitOutcome]
            var openCount: Int
            var failure: RPCFailure?
        }
        guard !waits.isEmpty else { return completion(.success([])) }
        let state = Locked(State(outcomes: waits.map { _ in .timedOut }, openCount: waits.count))
        let deadline = timeout.map { ContinuousClock.now + $0 }
        for (index, wait) in waits.enumerated() {
            self.services.whenFree(
                wait.key,
                or: wait.condition,
                deadline: deadline,
                cancellation: self.waitCancellation
            ) { result in
                let end = state.withLock { state -> Result<[WaitOutcome], RPCFailure>? in
                    switch result {
                    case .success(let outcome): state.outcomes[index] = outcome
                    case .failure(let failure): state.failure = failure
                    }
                    state.openCount -= 1
                    guard state.openCount == 0 else { return nil }
                    return state.failure.map { .failure($0) } ?? .success(state.outcomes)
                }
                if let end { completion(end) }
            }
        }
    }
}

extension WatchCursor {
    /// The cursor as `index.offset`. Clients send this text back in their next call.
    var text: String { "\(self.index).\(self.offset)" }

    init?(text: String) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, let index = UInt64(parts[0]), let offset = UInt32(parts[1]) else { return nil }
        self.init(index: index, offset: offset)
    }
}
