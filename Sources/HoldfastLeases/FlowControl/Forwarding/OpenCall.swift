import HoldfastUtilities

/// A client's call that waits in the `Outbox` for the leader's answers, with the progress of each of its operations.
struct OpenCall: Sendable {
    enum Phase: Hashable {
        case waiting
        /// The operation was sent to the leader. `isLocal` is true if this controller was the leader itself, so that
        /// the operation went to its own queue.
        case sent(isLocal: Bool)
        /// The operation is sent again after a delay.
        case paused
        case settled
    }

    struct Entry {
        let assessment: Assessment
        /// Whether the client has chosen the operation's time limit (`notAfter`). The outbox never changes such a
        /// limit, because the client may have sent the operation before with the same limit.
        let hasClientNotAfter: Bool
        var phase = Phase.waiting
        var attempts = 0
        /// When the latest attempt was sent.
        var sent = Uptime.zero
        /// Whether an earlier attempt may be in the Raft log, so that the cluster may still apply the operation.
        var mayBeInLog = false

        var rank: OperationClass { self.assessment.rank }
        var isSent: Bool { if case .sent = self.phase { true } else { false } }
        /// The approximate memory of the operation and its state, in bytes.
        var memory: Int { self.assessment.bytes + 320 }
        /// For a renewal, the remaining time of the lease when the call arrived.
        var leaseLeft: Duration? { self.assessment.remainingMilliseconds.map { .milliseconds(Int64($0)) } }
    }

    let number: Int
    var request: LeaseCall
    let added: Uptime
    let timeout: Duration
    /// The state of each operation. If the call is a read, there is a single entry.
    var entries: [Entry]
    /// One outcome for each operation. It is final if the operation's phase is `settled`, and otherwise the outcome of
    /// the latest attempt.
    var outcomes: [OperationOutcome]
    var openCount: Int

    init(_ new: AssessedCall, number: Int, now: Uptime) {
        precondition(new.assessments.count <= Ticket.positions)
        self.number = number
        self.request = new.call
        self.added = now
        self.timeout = min(max(new.call.timeout, .zero), Outbox.longestTimeout)
        self.entries = new.assessments.enumerated().map { position, assessment in
            let hasNotAfter = new.call.operations.isEmpty || new.call.operations[position].notAfter != .zero
            return Entry(assessment: assessment, hasClientNotAfter: hasNotAfter)
        }
        self.outcomes = Array(repeating: .rejected(Rejection(.tryAgain)), count: self.entries.count)
        self.openCount = self.entries.count
    }

    var deadline: Uptime { self.added + self.timeout }
    var isCancelled: Bool { self.request.cancellation?.isCancelled ?? false }

    func operation(_ position: Int) -> LeaseOperation? {
        self.request.operations.isEmpty ? nil : self.request.operations[position]
    }

    /// Whether `result` means that the operation reached the Raft log after its time limit (`notAfter`). The result is
    /// `expired` in that case, or `forgotten` if the operation was very late.
    func isTooLate(_ position: Int, _ result: OperationResult?) -> Bool {
        result == .expired || result == .resolved(.forgotten) && self.operation(position)?.kind != .resolve
    }

    func ticket(_ position: Int) -> Ticket {
        Ticket(call: self.number, attempt: self.entries[position].attempts, position: position)
    }

    /// The id of the caller, if at least one operation may be delayed to share a message with other operations. Nil
    /// otherwise.
    var batchedCaller: UInt64? {
        self.entries.contains { $0.assessment.urgency != .immediate } ? self.request.caller : nil
    }

    /// Returns the submission for the current attempt of an operation. If the operation has no time limit (`notAfter`)
    /// yet, sets it to `globalTime` plus the call's time-out plus `margin`.
    mutating func submission(_ position: Int, _ receiver: ReplyReceiver, globalTime: GlobalTime, margin: Duration)
        -> Submission
    {
        var assessment = self.entries[position].assessment
        if !self.entries[position].hasClientNotAfter, self.request.operations[position].notAfter == .zero {
            let notAfter = globalTime.advanced(byMilliseconds: UInt64((self.timeout + margin).wholeMilliseconds))
            self.request.operations[position].notAfter = notAfter
        }
        if let operation = self.operation(position) { assessment.setResultSeconds(of: operation, now: globalTime) }
        return Submission(
            operation: self.operation(position),
            account: self.request.account,
            assessment: assessment,
            deadline: self.deadline,
            cancellation: self.request.cancellation,
            address: ReplyAddress(receiver, index: self.ticket(position).number)
        )
    }
}

/// Identifies one attempt of one operation with a single number.
struct Ticket: Hashable {
    static let positions = 1 << 10
    /// A ticket stores the number of the attempt modulo this value. So the answer to a much older attempt can be
    /// mistaken for the answer to the latest one. Even a wrongly matched rejection is safe: the unanswered attempt has
    /// set `mayBeInLog`, so the client receives the outcome `unknown` instead of the rejection.
    private static let attempts = 1 << 5

    let number: Int

    init(_ number: Int) { self.number = number }

    init(call: Int, attempt: Int, position: Int) {
        self.number = (call * Self.attempts + attempt % Self.attempts) * Self.positions + position
    }

    var call: Int { self.number / Self.positions / Self.attempts }
    var position: Int { self.number % Self.positions }
}
