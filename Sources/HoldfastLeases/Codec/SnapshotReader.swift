import HoldfastConsensus
import HoldfastUtilities

extension LeaseState {
    /// Reads a snapshot that `encodedSnapshot` has written.
    ///
    /// Throws an error if the data is damaged, or if `encodedSnapshot` cannot have written it. Encoding the decoded
    /// state again returns exactly the same bytes.
    package init(decoding bytes: [UInt8]) throws(LeaseCodecError) {
        self = try bytes.withUnsafeBufferPointer { all throws(LeaseCodecError) in
            try LeaseState(decodingInPlace: UnsafeRawBufferPointer(all))
        }
    }

    /// Reads a snapshot without copying it, for example from a mapped file.
    package init(decodingInPlace bytes: UnsafeRawBufferPointer) throws(LeaseCodecError) {
        let body = bytes.count - SnapshotReader.checksumBytes
        var start = ByteReader(bytes: bytes, to: body)
        // Check the version before the checksum, so that an unknown version is not reported as damage.
        let version = try start.header(Self.snapshotMagic, versions: FormatVersion.readableLeaseSnapshots, "snapshot")
        let checksum = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: body, as: UInt64.self))
        guard Self.snapshotChecksum(of: UnsafeRawBufferPointer(rebasing: bytes[..<body])) == checksum else {
            throw LeaseCodecError(.damaged, field: "checksum", offset: body)
        }
        var reader = SnapshotReader(bytes: start, version: version)
        self = try reader.state()
    }
}

/// Reads the parts of a snapshot in order. Throws an error if a part violates a rule of the lease state, for example if
/// there are too many leases.
private struct SnapshotReader {
    static let checksumBytes = 8

    var bytes: ByteReader
    let version: UInt8
    /// Maps the fencing token of each session read so far to the session's slot in the lease table. Later leases in the
    /// snapshot refer to their session by that token.
    var sessions: [UInt64: Int] = [:]
    /// The pairs of namespace and model in the snapshot, as keys with an empty name. `isUsed` becomes true when a lease
    /// or a pin with this pair is read.
    var groups: [(key: LeaseKey, isUsed: Bool)] = []

    mutating func state() throws(LeaseCodecError) -> LeaseState {
        var state = LeaseState()
        state.formats = .of(snapshot: self.version)
        state.globalTime = GlobalTime(milliseconds: try self.bytes.varint("global time"))
        state.lastToken = FencingToken(try self.bytes.varint("last token", atMost: FencingToken.largest))
        state.table.advance(to: state.globalTime.milliseconds)
        try self.readGroups()
        try self.readLeases(&state)
        try self.readPins(&state)
        try self.readCandidates(&state)
        try self.bytes.require(self.groups.allSatisfy(\.isUsed), "groups")
        try self.readResults(&state)
        try self.readHistory(&state)
        try self.readAccounts(&state)
        if self.version >= 8 { try self.readOldTokens(&state) }
        state.cursorBase = try self.bytes.varint("cursor base", atMost: 1 << 63)
        state.salt = try self.bytes.word("salt")
        if self.version >= 9 {
            state.tokenOffset = try self.bytes.varint("token offset", atMost: FencingToken.largest)
            state.removedModels = try RemovedModels(from: &self.bytes)
            if try self.bytes.flag("restoration") {
                state.restoration = try Restoration(from: &self.bytes, snapshot: self.version)
            }
        }
        if self.version >= 10 {
            state.service.since = GlobalTime(milliseconds: try self.bytes.varint("end of the last outage"))
            state.service.lastDate = try self.bytes.varint("last date")
            state.records = try RecordTable(from: &self.bytes)
        }
        try self.bytes.finish("snapshot")
        return state
    }

    private mutating func readGroups() throws(LeaseCodecError) {
        let count = try self.bytes.count("groups", each: 4)
        self.groups.reserveCapacity(count)
        for _ in 0..<count {
            let key = LeaseKey(
                namespace: try self.name("namespace"),
                model: try self.name("model"),
                name: ""
            )
            if let last = self.groups.last { try self.bytes.require(last.key < key, "groups") }
            self.groups.append((key, false))
        }
    }

    private mutating func readLeases(_ state: inout LeaseState) throws(LeaseCodecError) {
        let count = try self.bytes.count("leases", each: 8, atMost: LeaseLimits.heldLeases)
        let latest = state.globalTime.advanced(byMilliseconds: LeaseLimits.longest)
        var last: UInt64 = 0
        for _ in 0..<count {
            let key = try self.key()
            let holder = try self.holder()
            let token = try self.bytes.varint("token", atMost: state.lastToken.rawValue)
            let end = try self.bytes.varint("end", atMost: max(latest.milliseconds, state.lastToken.rawValue))
            let flags = try self.bytes.byte("flags")
            guard flags <= SnapshotFlags.all(inVersion: self.version) else {
                throw self.bytes.error(.unknownTag, "flags")
            }
            var new = LeaseTable.NewLease(token: token, end: .time(end))
            new.isConfirmed = flags & SnapshotFlags.isUnconfirmed == 0
            new.isRevoking = flags & SnapshotFlags.isRevoking != 0
            if flags & SnapshotFlags.isInSession != 0 {
                guard !key.isSession, let session = self.sessions[end] else {
                    throw self.bytes.error(.inconsistent, "session")
                }
                new.end = .session(session)
            } else {
                try self.bytes.require(end <= latest.milliseconds, "end")
            }
            if flags & SnapshotFlags.hasPriority != 0 {
                new.priority = try self.priority()
                try self.bytes.require(new.priority > 0, "priority")
            }
            try self.bytes.require(token > last, "token")
            last = token
            try self.bytes.require(state.table.slot(of: key) == nil, "lease")
            let slot = state.table.insert(key, holder: holder, new)
            let isEnding = flags & SnapshotFlags.isEnding != 0
            let isRevoked = flags & SnapshotFlags.isSessionRevoked != 0
            guard flags & SnapshotFlags.isSession != 0 else {
                try self.bytes.require(!isEnding && !isRevoked, "session")
                continue
            }
            try self.bytes.require(key.isSession && (isEnding || !isRevoked), "session")
            self.sessions[token] = slot
            let version = try self.bytes.varint("session version")
            state.table.restoreSession(slot, version: version, isEnding: isEnding, isRevoked: isRevoked)
        }
    }

    private mutating func readCandidates(_ state: inout LeaseState) throws(LeaseCodecError) {
        let count = try self.bytes.count("candidates", each: 6, atMost: LeaseLimits.candidates)
        var previous: LeaseKey?
        for _ in 0..<count {
            let key = try self.key()
            if let previous { try self.bytes.require(previous < key, "lease") }
            try self.bytes.require(state.table.slot(of: key) != nil, "lease")
            let candidates = try self.bytes.count("candidates", each: 4, atMost: LeaseLimits.candidatesPerLease)
            try self.bytes.require(candidates > 0, "candidates")
            var holders: Set<Holder> = []
            for _ in 0..<candidates {
                let candidate = try self.candidate(for: key, state)
                try self.bytes.require(
                    holders.insert(candidate.holder).inserted && state.table.candidates.append(candidate, for: key),
                    "candidates"
                )
            }
            previous = key
        }
    }

    private mutating func candidate(for key: LeaseKey, _ state: LeaseState) throws(LeaseCodecError) -> Candidate {
        let holder = try self.holder()
        let time = try self.bytes.varint("end")
        let byte = try self.bytes.byte("priority")
        let (priority, isStandby) = (byte & ~Candidate.standbyBit, byte & Candidate.standbyBit != 0)
        try self.bytes.require(priority <= LeaseLimits.highestPriority && (time > 0 || !isStandby), "priority")
        guard time == 0 else {
            return Candidate(holder: holder, end: .time(time), priority: priority, isStandby: isStandby)
        }
        let token = try self.bytes.varint("session", atMost: state.lastToken.rawValue)
        // Look up the candidate's session. If the session has ended, use the slot `.max`, which no session has. The
        // candidacy then counts as ended too.
        let slot = state.table.session(of: holder, model: key.model) ?? .max
        return Candidate(holder: holder, end: .session(slot: slot, token: token), priority: priority, isStandby: false)
    }

    private mutating func priority() throws(LeaseCodecError) -> UInt8 {
        let priority = try self.bytes.byte("priority")
        try self.bytes.require(priority <= LeaseLimits.highestPriority, "priority")
        return priority
    }

    private mutating func holder() throws(LeaseCodecError) -> Holder {
        let holder = try self.bytes.holder()
        try self.bytes.require(LeaseLimits.violation(of: holder) == nil, "holder")
        return holder
    }

    private mutating func readPins(_ state: inout LeaseState) throws(LeaseCodecError) {
        let count = try self.bytes.count("pins", each: 5, atMost: LeaseLimits.pins)
        var previous: LeaseKey?
        for _ in 0..<count {
            let key = try self.key()
            if let previous { try self.bytes.require(previous < key, "lease") }
            let entityCount = try self.bytes.count("entities", each: 2, atMost: LeaseLimits.pinsPerKey)
            try self.bytes.require(entityCount > 0, "entities")
            var entities: [String] = []
            for _ in 0..<entityCount {
                let entity = try self.name("entity")
                if let last = entities.last { try self.bytes.require(last.compareBytes(with: entity) < 0, "entities") }
                entities.append(entity)
            }
            state.table.setPins(entities, of: key)
            previous = key
        }
        try self.bytes.require(state.table.pinCount <= LeaseLimits.pins, "pins")
    }

    private mutating func readResults(_ state: inout LeaseState) throws(LeaseCodecError) {
        let now = state.globalTime
        let horizon = now.advanced(byMilliseconds: LeaseLimits.notAfterHorizonMilliseconds).milliseconds
        var rejectedUntil: [UInt64] = []
        for _ in ResultPriority.allCases {
            rejectedUntil.append(try self.bytes.varint("rejections", atMost: horizon))
        }
        state.results = DeduplicationTable(now: now.milliseconds, rejectedUntil: rejectedUntil)
        let count = try self.bytes.count("results", each: ResultEncoding.shortest, atMost: LeaseLimits.storedResults)
        let furthest = DeduplicationTable.lastInterval(horizon) - DeduplicationTable.interval(now.milliseconds)
        var previous: OperationID?
        var distance: UInt64 = 0
        for _ in 0..<count {
            let first = try self.bytes.byte("result")
            guard let kind = ResultEncoding.kind(in: first, version: self.version) else {
                throw self.bytes.error(.inconsistent, "result")
            }
            let id = try self.resultID(hasNextID: first & ResultEncoding.hasNextID != 0, after: previous)
            if first & ResultEncoding.hasSameInterval == 0 {
                let step = try self.bytes.varint("interval", atMost: furthest - distance)
                try self.bytes.require(step > 0, "interval")
                distance += step
            } else if let previous {
                try self.bytes.require(previous < id, "operation id")
            }
            let fingerprint = try self.bytes.word32("fingerprint")
            let token = kind.hasToken ? try self.bytes.varint("result", atMost: state.lastToken.rawValue) : 0
            try self.bytes.require(kind.hasToken == (token > 0), "result")
            try self.bytes.require(state.results[id] == nil, "operation id")
            state.results.restore(id, StoredOutcome(kind, token: token), fingerprint: fingerprint, distance: distance)
            previous = id
        }
    }

    private mutating func resultID(
        hasNextID: Bool,
        after previous: OperationID?
    ) throws(LeaseCodecError) -> OperationID {
        let id = hasNextID ? previous?.next : try self.bytes.operationID("operation id")
        guard let id, hasNextID || id != previous?.next else { throw self.bytes.error(.inconsistent, "operation id") }
        return id
    }

    private mutating func readHistory(_ state: inout LeaseState) throws(LeaseCodecError) {
        let count = try self.bytes.count("history", each: 11, atMost: LeaseLimits.historyEntries)
        for _ in 0..<count {
            let kind = try self.bytes.byte("event")
            let key = try self.bytes.key()
            try self.bytes.require(LeaseLimits.violation(of: key) == nil, "lease")
            let holder = try self.holder()
            let token = FencingToken(try self.bytes.varint("token", atMost: state.lastToken.rawValue))
            let event: LeaseEvent
            switch kind {
            case 1: event = .claimed(key, holder: holder, token: token)
            case 2: event = .expired(key, holder: holder, token: token)
            case 3, 4: event = .revoked(key, holder: holder, token: token)
            default: throw self.bytes.error(.unknownTag, "event")
            }
            state.history.append(event, date: try self.bytes.varint("date"), isRelease: kind == 4)
        }
    }

    private mutating func readAccounts(_ state: inout LeaseState) throws(LeaseCodecError) {
        state.accounts.version = try self.bytes.varint("accounts", atMost: FencingToken.largest)
        var previous = ""
        for _ in 0..<(try self.bytes.count("accounts", each: 3, atMost: LeaseLimits.accounts)) {
            let name = try self.accountName(after: &previous)
            state.accounts.accounts[name] = try StoredAccount(from: &self.bytes)
        }
        previous = ""
        for _ in 0..<(try self.bytes.count("models", each: 5, atMost: LeaseLimits.accounts)) {
            let name = try self.accountName(after: &previous)
            state.accounts.models[name] = try StoredModel(from: &self.bytes)
        }
    }

    private mutating func readOldTokens(_ state: inout LeaseState) throws(LeaseCodecError) {
        var previous = ""
        for _ in 0..<(try self.bytes.count("old tokens", each: 4, atMost: LeaseLimits.accounts)) {
            let name = try self.accountName(after: &previous)
            try self.bytes.require(state.accounts.accounts[name] != nil, "old tokens")
            state.accounts.oldTokens[name] = try OldToken(
                hash: self.bytes.text("token hash"),
                end: self.bytes.varint("end")
            )
        }
    }

    // MARK: Parts

    /// Reads the name of an account or a model. The names must be sorted.
    private mutating func accountName(after previous: inout String) throws(LeaseCodecError) -> String {
        let name = try self.bytes.text("name")
        try self.bytes.require(AccountTable.isValid(name: name) && previous < name, "name")
        previous = name
        return name
    }

    /// Reads the key of a lease. It is encoded as an index into `groups`, which gives the namespace and the model,
    /// followed by the lease's name.
    private mutating func key() throws(LeaseCodecError) -> LeaseKey {
        let number = Int(truncatingIfNeeded: try self.bytes.varint("group", atMost: UInt64(UInt32.max)))
        try self.bytes.require(number < self.groups.count, "group")
        self.groups[number].isUsed = true
        var key = self.groups[number].key
        key.name = try self.name("lease")
        return key
    }

    private mutating func name(_ field: StaticString) throws(LeaseCodecError) -> String {
        let name = try self.bytes.text(field)
        try self.bytes.require(LeaseLimits.violation(of: name, as: "name") == nil, field)
        return name
    }
}
