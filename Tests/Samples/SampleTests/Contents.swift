import HoldfastConsensus
import HoldfastController
import Testing

@testable import HoldfastLeases

/// Describes decoded data in the words of the files in `expected`.
///
/// The lines depend neither on the format that this release writes nor on the names in our code. If a type changes,
/// change this file so that it returns the same lines.
struct Contents {
    private(set) var lines: [String] = []
    /// Short names for the UUIDs of models, in the order in which they appear.
    private var models: [String: String] = [:]

    mutating func add(_ line: String) { self.lines.append(line) }

    // MARK: The log

    mutating func add(_ log: DurableState) throws {
        self.add("log: term \(log.term), voted for \(log.votedFor?.rawValue ?? 0), first entry \(log.firstIndex)")
        let snapshot = try #require(log.snapshot)
        self.add("# the snapshot at entry \(snapshot.index) of term \(snapshot.term)")
        self.add("members since entry \(snapshot.configurationIndex): \(Self.text(snapshot.configuration))")
        var state = try LeaseState(decoding: snapshot.data)
        self.add(state)
        self.add("# the entries")
        for (index, entry) in zip(log.firstIndex..., log.entries) {
            let start = "entry \(index) of term \(entry.term):"
            switch entry.kind {
            case .barrier: self.add("\(start) barrier")
            case .configuration: self.add("\(start) members \(Self.text(try #require(entry.configuration)))")
            case .command:
                let batch = try LeaseBatch(decoding: entry.payload)
                self.add(
                    "\(start) version \(batch.version), time \(batch.clock.milliseconds), date \(batch.date), "
                        + "durations \(batch.durationPercent)%"
                )
                for operation in batch.operations { self.add(operation) }
                if index > snapshot.index { _ = state.apply(batch) }
            }
        }
        self.add("# the state after the last entry")
        self.add(state)
    }

    private mutating func add(_ operation: LeaseOperation) {
        let command =
            switch operation.command {
            case .claim(let key, let holder, let duration):
                "claim \(self.text(key)) by \(Self.text(holder)) for \(duration)"
            case .candidate(let key, let holder, let duration, let priority, let handsOver):
                "candidate \(self.text(key)) by \(Self.text(holder)) for \(duration), priority \(priority), hand-over \(handsOver)"
            case .extend(let key, let holder, let duration):
                "extend \(self.text(key)) by \(Self.text(holder)) for \(duration)"
            case .revoke(let key, let holder, let force):
                "revoke \(self.text(key)) by \(holder.map(Self.text) ?? "an operator"), force \(force)"
            case .pin(let key, let entity): "pin \(self.text(key)) for \(entity)"
            case .unpin(let key, let entity): "unpin \(self.text(key)) for \(entity ?? "all")"
            case .resolve(let key, let id, let notAfter):
                "resolve \(self.text(key)), \(Self.text(id)) until \(notAfter.milliseconds)"
            case .changeAccount(let name, let account, let version):
                "account \(name) at version \(version): \(account.map(Self.text) ?? "none")"
            case .rotateToken(let name, let account, let oldHash, let duration, let version):
                "rotate \(name) at version \(version): \(Self.text(account)), keep \(oldHash) for \(duration)"
            case .changeModel(let name, let model, let version):
                "model \(name) at version \(version): \(model.map(Self.text) ?? "none")"
            case .changeRestoration(.open(let wait, let forced)):
                "open after \(wait)" + forced.map { ", forced over \($0)" }.joined()
            case .changeRestoration(.close(let rival, let token)):
                "close above token \(token) because of \(rival.map { "\($0.address),\($0.peerAddress)" })"
            case .changeRestoration(.predecessorEnded(let address)): "the predecessor at \(address) has ended"
            case .replaceRecord(let key, let previous, let record):
                "record \(self.text(key)) from \(previous ?? "none") to \(record.map { "\($0.value) of \($0.owner)" } ?? "none")"
            }
        let token = operation.token.map { ", if token \($0.rawValue)" } ?? ""
        self.add("  \(Self.text(operation.id)) until \(operation.notAfter.milliseconds): \(command)\(token)")
    }

    // MARK: The state

    mutating func add(_ state: LeaseState) {
        self.add("time \(state.globalTime.milliseconds), last token \(state.lastToken.rawValue)")
        self.add("cursor base \(state.cursorBase), salt \(state.salt)")
        if state.tokenOffset > 0 { self.add("token offset \(state.tokenOffset)") }
        for (key, lease) in state.allLeases { self.add(lease, key, in: state.table) }
        for key in state.table.pins.keys.sorted() {
            let name = self.text(key)
            self.add("pins of \(name): \(state.pins(key).joined(separator: ", "))")
        }
        for (key, candidates) in state.table.candidates.byLease.sorted(by: { $0.key < $1.key }) {
            for candidate in candidates { self.add(candidate, key) }
        }
        for entry in state.history.entries {
            let (kind, key, holder, token) =
                switch entry.event {
                case .claimed(let key, let holder, let token): ("claimed", key, holder, token)
                case .expired(let key, let holder, let token): ("expired", key, holder, token)
                case .revoked(let key, let holder, let token):
                    (entry.isRelease ? "released" : "revoked", key, holder, token)
                }
            let name = self.text(key)
            self.add("history at \(entry.date): \(kind) \(name), \(Self.text(holder)), token \(token.rawValue)")
        }
        self.add("results rejected until \(state.results.rejectedUntil)")
        state.results.forEachInterval { distance, results in
            for result in results {
                self.add(
                    "result \(Self.text(result.id)): \(Self.text(result.outcome.kind)), token \(result.outcome.token), "
                        + "fingerprint \(result.fingerprint), kept for \(distance) intervals"
                )
            }
        }
        self.add(state.accounts)
        for uuid in state.removedModels.uuids { self.add("removed model \(uuid)") }
        for (key, record) in state.records.byKey.sorted(by: { $0.key < $1.key }) {
            let name = self.text(key)
            self.add("record \(name) of \(record.owner): \(record.value)")
        }
        if state.service.lastDate > 0 {
            self.add("serving since \(state.service.since.milliseconds), last date \(state.service.lastDate)")
        }
        if let restoration = state.restoration { self.add(restoration) }
    }

    private mutating func add(_ restoration: Restoration) {
        self.add(
            "restored from \(restoration.sourceCluster) at time \(restoration.sourceTime.milliseconds), "
                + "date \(restoration.sourceDate)"
        )
        self.add(restoration.grantsBegin.map { "grants begin at \($0.milliseconds)" } ?? "closed")
        for members in restoration.oldClusters {
            self.add("old cluster \(members.map { "\($0.address),\($0.peerAddress) ended \($0.hasEnded)" })")
        }
    }

    private mutating func add(_ lease: Lease, _ key: LeaseKey, in table: LeaseTable) {
        var parts = [Self.text(lease.holder), "token \(lease.token.rawValue)", "end \(lease.end.milliseconds)"]
        if lease.isPinned { parts.append("pinned") }
        if lease.isRevoking { parts.append("revoking") }
        if let slot = table.slot(of: key) {
            let record = table.leases[slot]
            if record.priority > 0 { parts.append("priority \(record.priority)") }
            if record.isInSession { parts.append("in session \(table.leases[Int(record.end)].token)") }
            if table.unconfirmed.contains(slot) { parts.append("unconfirmed") }
            if let session = table.sessions[slot] {
                parts.append(
                    "session version \(session.version), ending \(session.isEnding), revoked \(session.isRevoked)"
                )
            }
        }
        let name = self.text(key)
        self.add("lease \(name): \(parts.joined(separator: ", "))")
    }

    private mutating func add(_ candidate: Candidate, _ key: LeaseKey) {
        let end =
            switch candidate.end {
            case .time(let end): "end \(end)"
            case .session(_, let token): "in session \(token)"
            }
        let name = self.text(key)
        self.add(
            "candidate for \(name): \(Self.text(candidate.holder)), \(end), priority \(candidate.priority), "
                + "standby \(candidate.isStandby)"
        )
    }

    mutating func add(_ table: AccountTable) {
        self.add("accounts at version \(table.version)")
        for (name, account) in table.accounts.sorted(by: { $0.key < $1.key }) {
            self.add("account \(name): \(Self.text(account))")
        }
        for (name, token) in table.oldTokens.sorted(by: { $0.key < $1.key }) {
            self.add("old token of \(name): \(token.hash) until \(token.end)")
        }
        for (name, model) in table.models.sorted(by: { $0.key < $1.key }) {
            self.add("model \(name): \(Self.text(model))")
        }
    }

    mutating func add(administrators: [Account]) {
        for account in administrators { self.add("administrator \(account.name): \(account.tokenHash)") }
    }

    // MARK: Parts

    private mutating func text(_ key: LeaseKey) -> String {
        let model = self.models[key.model] ?? "m\(self.models.count)"
        if self.models.updateValue(model, forKey: key.model) == nil { self.add("\(model) means \(key.model)") }
        return "\(model)/\(key.namespace)/\(key.name)"
    }

    private static func text(_ holder: Holder) -> String {
        let (name, instance, value) = holder.parts
        return name + (instance.map { " instance \($0)" } ?? "") + (value.map { " value \($0)" } ?? "")
    }

    private static func text(_ id: OperationID) -> String {
        "\(String(id.high, radix: 16))-\(String(id.low, radix: 16))"
    }

    private static func text(_ account: StoredAccount) -> String {
        switch account {
        case .active(let role, let hash, let models): "\(role.rawValue), hash \(hash), models \(models)"
        case .removedAdministrator: "removed"
        }
    }

    private static func text(_ model: StoredModel) -> String {
        "\(model.uuid), number \(model.number), tokens above \(model.tokensAbove)"
    }

    private static func text(_ members: ClusterConfiguration) -> String {
        let servers = members.servers.map { "\($0.id.rawValue)=\($0.address),\($0.peerAddress) votes \($0.isVoter)" }
        return "\(servers.joined(separator: "; ")); last id \(members.lastID)"
    }

    private static func text(_ kind: StoredOutcome.Kind) -> String {
        switch kind {
        case .granted: "granted"
        case .held: "held"
        case .notHeld: "not held"
        case .revoked: "revoked"
        case .revoking: "revoking"
        case .unpinned: "unpinned"
        case .pinned: "pinned"
        case .never: "never"
        case .tooManyLeases: "too many leases"
        case .tooManyPins: "too many pins"
        case .tooManyTokens: "too many tokens"
        case .tooManyCandidates: "too many candidates"
        case .noSession: "no session"
        case .accountChanged: "account changed"
        case .denied: "denied"
        case .modelRemoved: "model removed"
        case .closed: "closed"
        }
    }
}
