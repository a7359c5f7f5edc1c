import HoldfastLeases

/// A simple implementation of the lease rules that scans its dictionaries for each query. The property tests compare
/// the real state with it.
struct ReferenceModel {
    struct Holding: Equatable {
        var holder: Holder
        var token: UInt64
        var end: UInt64
        var isRevoking = false
    }

    /// The key of a stored result. It includes the lease model, because operation ids are unique only within a model.
    private struct StoredID: Hashable {
        var id: OperationID
        var model: String
    }

    private struct StoredResult {
        var result: OperationResult
        var command: LeaseCommand
        var token: FencingToken?
        var notAfter: UInt64
        /// The token of the lease after the operation.
        var tenure: UInt64?
    }

    private(set) var now: UInt64 = 0
    private(set) var holdings: [LeaseKey: Holding] = [:]
    private(set) var pins: [LeaseKey: Set<String>] = [:]
    private var storedResults: [StoredID: StoredResult] = [:]
    private var lastToken: UInt64 = 0

    var nextExpiry: UInt64? {
        self.holdings.filter { self.canEnd($0.key, $0.value) }.map { $0.value.end + 1 }.min()
    }

    mutating func apply(_ batch: LeaseBatch) -> (results: [OperationResult], events: [LeaseEvent]) {
        self.now = max(self.now, batch.clock.milliseconds)
        let (now, slot) = (self.now, self.now / 64)
        self.storedResults = self.storedResults.filter { ($0.value.notAfter + 10_000) / 64 >= slot }
        var events: [LeaseEvent] = []
        let ended = self.holdings.filter { $0.value.end < now && self.canEnd($0.key, $0.value) }
            .sorted { ($0.value.end, $0.value.token) < ($1.value.end, $1.value.token) }
        for (key, holding) in ended {
            self.holdings[key] = nil
            let token = FencingToken(holding.token)
            events.append(
                holding.isRevoking
                    ? .revoked(key, holder: holding.holder, token: token)
                    : .expired(key, holder: holding.holder, token: token)
            )
        }
        let results = batch.operations.map { self.applyOnce($0, &events) }
        return (results, events)
    }

    private func canEnd(_ key: LeaseKey, _ holding: Holding) -> Bool {
        holding.isRevoking || self.pins[key, default: []].isEmpty
    }

    private mutating func applyOnce(_ operation: LeaseOperation, _ events: inout [LeaseEvent]) -> OperationResult {
        guard let key = operation.command.key else { preconditionFailure("the model has no accounts") }
        let id = StoredID(id: operation.id, model: key.model)
        let notAfter = operation.notAfter.milliseconds
        if let stored = self.storedResults[id] {
            let isSame = stored.token == operation.token && stored.command == operation.command
            if stored.result != .expired, !isSame { return .invalid("") }
            self.storedResults[id]?.notAfter = max(stored.notAfter, min(notAfter, self.now + 120_000))
            return self.repeatedResult(of: stored, key)
        }
        func store(_ result: OperationResult) {
            self.storedResults[id] = StoredResult(
                result: result,
                command: operation.command,
                token: operation.token,
                notAfter: notAfter,
                tenure: self.holdings[key]?.token
            )
        }
        if notAfter < self.now {
            if case .resolve = operation.command { return .expired }
            guard self.now <= notAfter + 10_000 else { return .resolved(.forgotten) }
            return .expired
        }
        if notAfter > self.now + 120_000 { return .invalid("") }
        let before = (self, events)
        var result = self.apply(operation.command, to: key, &events)
        if case .invalid = result { return result }
        if let token = operation.token, before.0.holdings[key]?.token != token.rawValue {
            (self, events) = before
            result = .notHeld
        }
        store(result)
        return result
    }

    private func repeatedResult(of stored: StoredResult, _ key: LeaseKey) -> OperationResult {
        let (result, holding) = (stored.result, self.holdings[key])
        switch result {
        case .granted(var grant), .held(by: var grant):
            let isSame = holding?.token == grant.token.rawValue
            grant.remainingMilliseconds = isSame ? self.left(holding) : 0
            if case .granted = result { return .granted(grant) }
            if !isSame { grant.holder = "" }
            return self.held(by: grant, key)
        case .revoking:
            // The denial of a claim or an extension refers to one tenure.
            switch stored.command {
            case .claim, .extend: if holding?.token != stored.tenure { return .revoked }
            default: break
            }
            return holding?.isRevoking == true ? .revoking(remainingMilliseconds: self.left(holding)) : .revoked
        default:
            return result
        }
    }

    private mutating func apply(_ command: LeaseCommand, to key: LeaseKey, _ events: inout [LeaseEvent])
        -> OperationResult
    {
        let holding = self.holdings[key]
        switch command {
        case .claim(_, let holder, let milliseconds), .extend(_, let holder, let milliseconds):
            guard (2_000...86_400_000).contains(milliseconds), !holder.text.isEmpty else { return .invalid("") }
            var next: Holding
            if let holding {
                if holding.holder != holder { return self.held(by: self.grant(holding), key) }
                if holding.isRevoking { return .revoking(remainingMilliseconds: self.left(holding)) }
                next = holding
                next.end = max(next.end, self.now + milliseconds)
            } else if case .extend = command {
                return .notHeld
            } else {
                self.lastToken += 1
                next = Holding(holder: holder, token: self.lastToken, end: self.now + milliseconds)
                events.append(.claimed(key, holder: holder, token: FencingToken(self.lastToken)))
            }
            self.holdings[key] = next
            return .granted(self.grant(next))
        case .revoke(_, let holder, let force):
            guard let holding, holder == nil || holder == holding.holder else { return .notHeld }
            if holder == nil, !force, holding.end >= self.now {
                self.holdings[key]?.isRevoking = true
                return .revoking(remainingMilliseconds: self.left(holding))
            }
            self.holdings[key] = nil
            events.append(.revoked(key, holder: holding.holder, token: FencingToken(holding.token)))
            return .revoked
        case .pin(_, let entity):
            self.pins[key, default: []].insert(entity)
            return .pinned(true)
        case .unpin(_, let entity):
            if let entity { self.pins[key]?.remove(entity) } else { self.pins[key] = nil }
            return .pinned(!self.pins[key, default: []].isEmpty)
        // This reference implementation does not support these commands. It leaves out candidates (clients that queue
        // for a lease) and sessions, because the simulator checks them.
        case .candidate, .resolve, .changeAccount, .rotateToken, .changeModel, .changeRestoration, .replaceRecord:
            return .invalid("")
        }
    }

    private func left(_ holding: Holding?) -> UInt64 {
        guard let holding, holding.end > self.now else { return 0 }
        return holding.end - self.now
    }

    private func held(by grant: Grant, _ key: LeaseKey) -> OperationResult {
        var grant = grant
        grant.isPinned = self.holdings[key] != nil && !self.pins[key, default: []].isEmpty
        return .held(by: grant)
    }

    private func grant(_ holding: Holding) -> Grant {
        Grant(
            holder: holding.holder,
            token: FencingToken(holding.token),
            remainingMilliseconds: self.left(holding)
        )
    }
}
