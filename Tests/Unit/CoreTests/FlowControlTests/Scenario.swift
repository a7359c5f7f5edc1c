import HoldfastLeases
import HoldfastUtilities
import Testing

/// Simulates one controller that forwards operations to the leader's queue. Runs the commands below, and describes the
/// effects of each command as text.
///
/// | Command | Meaning |
/// | --- | --- |
/// | `limit NAME N` | Sets `window`, `bytes`, `claims` or `results`. Only at the beginning. |
/// | `given ACCOUNT LEASES` | The account holds these leases for 30 s. `a1..a3` means three leases. |
/// | `claim`, `queue`, `extend`, `revoke` `ACCOUNT LEASES` | Makes a call with a time-out of 20 s. `queue` is a candidacy for 4 s. |
/// | `wait MILLISECONDS` | Lets time pass. |
/// | `commit [N]` | The leader commits an entry with at most N operations. |
/// | `answer unknown`, `answer REASON` | The leader fails all its operations. |
/// | `leader ID`, `leader none` | The controller learns of a leader, or loses contact. |
/// | `lag`, `catch-up` | The controller's replica applies no more entries, or all of them again. |
/// | `disconnect` | All clients disconnect. |
final class Scenario {
    private var limits = (outbox: Outbox.Limits(), queue: OperationLimits())
    private var outbox = Outbox(seed: 1)
    private var queue = OperationQueue<Submission>()
    private var route: Route? = .to(Leader(id: 2, address: ""))
    private var leader = (state: LeaseState(), index: UInt64(0))
    private var staleReplica: (state: LeaseState, index: UInt64)?
    private var milliseconds: UInt64 = 100_000
    private var lastID: UInt64 = 0
    private let cancellation = CancellationToken()
    private let answers = Locked<[IndexedOutcome]>([])
    private var lines: [(text: String, leases: [String])] = []

    private var now: Uptime { .milliseconds(self.milliseconds) }
    private var replica: (state: LeaseState, index: UInt64) { self.staleReplica ?? self.leader }

    init() throws { try self.apply([]) }

    /// Runs a command and returns its output.
    func run(_ words: [String]) throws -> [String] {
        let number = words.last.flatMap { Int($0) }
        self.outbox.setRoute(self.route)
        switch (words[0], words.dropFirst().first ?? "") {
        case ("limit", let name): try self.setLimit(name, #require(number))
        case ("given", _): try self.apply(self.operations(words, notAfter: self.milliseconds + 1))
        case ("claim", let account), ("queue", let account), ("extend", let account), ("revoke", let account):
            let call = LeaseCall(
                operations: self.operations(words),
                account: AccountID(accountName: account),
                caller: AccountID(accountName: account),
                timeout: .seconds(20),
                cancellation: self.cancellation
            ) { _, _ in }
            self.outbox.add(AssessedCall(call, by: self.replica.state, appliedIndex: self.replica.index), now: self.now)
        case ("wait", _):
            // Apply an empty log entry for each second that passes, as a real leader does to advance global time (the
            // clock by which leases expire).
            let end = self.milliseconds + UInt64(try #require(number))
            while self.milliseconds < end {
                self.milliseconds = min(self.milliseconds + 1_000, end)
                try self.apply([])
            }
        case ("commit", _):
            let batch = self.queue.takeBatch(limit: number ?? 4_096, byteLimit: 1 << 20, now: self.now)
            for operation in batch.operations { self.report("committed", operation) }
            batch.submissions.reply(try self.apply(batch.operations), index: self.leader.index)
        case ("answer", "unknown"): self.queue.removeAll().reply(.unknown(Rejection(.tryAgain)))
        case ("answer", let reason):
            self.queue.removeAll().reply(.rejected(Rejection(try #require(.init(rawValue: reason)))))
        case ("leader", _): self.route = number.map { .to(Leader(id: UInt64($0), address: "")) }
        case ("lag", _): self.staleReplica = self.leader
        case ("catch-up", _): self.staleReplica = nil
        case ("disconnect", _): self.cancellation.cancel()
        default: Issue.record("unknown command \(words)")
        }
        self.exchangeMessages()
        return exchange(&self.lines, with: []).map { text, leases in
            "\(text) "
                + (leases.count <= 4
                    ? leases.joined(separator: " ") : "\(leases[0])..\(leases[leases.count - 1]) (\(leases.count))")
        }
    }

    private func setLimit(_ name: String, _ value: Int) {
        switch name {
        case "window": (self.limits.outbox.window, self.limits.outbox.claimWindow) = (value, value...value)
        case "bytes": self.limits.outbox.bytes = value
        case "claims": self.limits.queue.claims = value
        case "results": self.limits.queue.storedResults = value
        default: Issue.record("unknown limit \(name)")
        }
        (self.outbox, self.queue) = (
            Outbox(limits: self.limits.outbox, seed: 1), OperationQueue(limits: self.limits.queue)
        )
    }

    private func operations(_ words: [String], notAfter: UInt64 = 0) -> [LeaseOperation] {
        let names = words.dropFirst(2).flatMap { word in
            let ends = word.split { !$0.isNumber }.compactMap { Int($0) }
            return ends.count == 2 ? (ends[0]...ends[1]).map { "\(word.prefix(while: \.isLetter))\($0)" } : [word]
        }
        return names.map { name in
            let (key, holder) = (LeaseKey(namespace: "lease", model: "model", name: name), Holder(words[1]))
            let command: LeaseCommand =
                switch words[0] {
                case "extend": .extend(key, holder: holder, milliseconds: 30_000)
                case "queue": .candidate(key, holder: holder, milliseconds: 4_000, priority: 0, requestsHandover: false)
                case "revoke": .revoke(key, holder: holder, force: false)
                default: .claim(key, holder: holder, milliseconds: 30_000)
                }
            self.lastID += 1
            return LeaseOperation(
                id: OperationID(high: 1, low: self.lastID),
                notAfter: GlobalTime(milliseconds: notAfter),
                command: command
            )
        }
    }

    @discardableResult private func apply(_ operations: [LeaseOperation]) throws -> [OperationResult] {
        self.leader.index += 1
        let entry = LeaseBatch(clock: GlobalTime(milliseconds: self.milliseconds), operations: operations)
        return try self.leader.state.apply(entry: entry.encoded()).0
    }

    private func exchangeMessages() {
        let receiver = ReplyReceiver { [answers] outcomes in answers.withLock { $0 += outcomes } }
        self.outbox.setRoute(self.route)
        while true {
            self.queue.takeReplies().flush()
            self.outbox.receive(self.answers.withLock { exchange(&$0, with: []) }, now: self.now)
            #expect(self.outbox.isConsistent)
            guard let deadline = self.outbox.deadline, deadline <= self.now else { break }
            var sent = self.outbox.takeSubmissions(
                replyingTo: receiver,
                globalTime: self.replica.state.globalTime,
                now: self.now
            )
            for case let operation? in sent.map(\.operation) { self.report("sent", operation) }
            self.leader.state.updateSizes(in: &sent)
            self.queue.submit(sent, now: self.now)
        }
        for (call, outcomes) in self.outbox.takeFinished(now: self.now) {
            for (operation, outcome) in zip(call.operations, outcomes) {
                switch outcome {
                case .applied(let result, _):
                    self.report(String("\(result ?? .notHeld)".prefix(while: \.isLetter)), operation)
                case .rejected(let rejection): self.report("rejected (\(rejection.reason.rawValue))", operation)
                case .unknown: self.report("unknown", operation)
                }
            }
        }
    }

    private func report(_ event: String, _ operation: LeaseOperation) {
        let text = "\(event): \(operation.kind) \(operation.holder?.text ?? "")"
        if self.lines.last?.text != text { self.lines.append((text, [])) }
        self.lines[self.lines.count - 1].leases.append(operation.command.key?.name ?? "")
    }
}
