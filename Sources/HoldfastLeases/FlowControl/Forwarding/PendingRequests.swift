package import HoldfastUtilities

/// Tracks the operations that this controller forwards to the leader, until each has an outcome. Operations are first
/// queued, and then sent in requests.
///
/// This type has no side effects. `LeaseTransportWorker` sends the requests that the methods return, and delivers the
/// outcomes in `replies`.
///
/// If an operation was not sent, its outcome is `rejected`. If it was sent but the leader's response is missing, the
/// outcome is `unknown`, because the leader may have proposed the operation.
///
/// Requests and responses can be lost. So if a response takes long, `check` returns a question for the leader: is it
/// still working on the request? `LeaseRequest` describes this question.
package struct PendingRequests: Sendable {
    /// If outcomes are still missing this long after a request was sent, the leader is asked whether it is still
    /// working on the request. More questions follow. The time between them doubles each time, up to
    /// `longestQuestionInterval`.
    package static let firstQuestion = Duration.milliseconds(150)
    package static let longestQuestionInterval = Duration.seconds(1)
    /// Call `check` at this interval while requests are in flight.
    package static let checkInterval = Duration.milliseconds(50)
    /// How long to wait for an outcome after the deadline of the operation. The leader rejects operations at their
    /// deadline, and its response needs some time.
    package static let grace = Duration.milliseconds(100)
    /// The maximum total size of the operations in one request, in bytes.
    package static let bytesPerRequest = 256 << 10

    /// An operation that was sent and has no outcome yet.
    private struct Operation: Sendable {
        let address: ReplyAddress
        let deadline: Uptime
        let kind: LeaseTransportStatistics.Operation
    }

    private struct Request: Sendable {
        let leader: UInt64
        let sent: Uptime
        /// The operations in the order of the request. `nil` replaces an operation that already has an outcome.
        var operations: [Operation?]
        let earliestDeadline: Uptime
        var missing: Int
        var nextQuestion: Uptime
        var questionInterval: Duration
    }

    private var nextID: UInt64
    /// The leader to which the queued submissions will be sent.
    private var leader: Leader?
    private var queue: [Submission] = []
    private var requests: [UInt64: Request] = [:]
    private var isStopped = false
    package private(set) var statistics = LeaseTransportStatistics()
    /// Outcomes that `LeaseTransportWorker` has to deliver.
    private var replies = ReplyBatcher()

    /// Creates an empty collection of requests.
    ///
    /// - Parameter firstID: the id of the first request. It is random, so that new requests do not get the ids of
    ///   requests from before a restart. Otherwise a late response could match the wrong request.
    package init(firstID: UInt64 = .random(in: 0...UInt64.max)) {
        self.nextID = firstID
    }

    package var hasRequestsInFlight: Bool { !self.requests.isEmpty }

    package mutating func takeReplies() -> ReplyBatcher { exchange(&self.replies, with: ReplyBatcher()) }

    // MARK: Sending

    /// Queues submissions for the next requests. If this returns true, the caller must schedule a call of
    /// `nextRequests`. The result is false if such a call is already scheduled, or if all submissions were rejected.
    package mutating func submit(_ submissions: [Submission], to leader: Leader, now: Uptime) -> Bool {
        if self.isStopped {
            for submission in submissions { self.reject(submission, Rejection(.tryAgain)) }
            return false
        }
        if self.leader != leader {
            for submission in self.takeQueue() { self.reject(submission, Rejection(.notLeader, leader: leader)) }
            // The previous leader may never respond. So operations that were sent to it get the outcome `unknown`.
            self.endRequests(exceptTo: leader.id, now: now)
            self.leader = leader
        }
        let wasEmpty = self.queue.isEmpty
        self.queue += submissions
        self.statistics.queued = self.queue.count
        return wasEmpty && !self.queue.isEmpty
    }

    /// Removes all queued submissions and returns the requests that contain them. All requests are for the same leader.
    /// Submissions that have expired are rejected and not sent.
    package mutating func nextRequests(now: Uptime) -> (requests: [LeaseRequest], leader: UInt64) {
        let submissions = self.takeQueue()
        guard let leader = self.leader?.id else { return ([], 0) }
        var requests: [LeaseRequest] = []
        var (next, bytes): ([Submission], Int) = ([], 0)
        for submission in submissions {
            guard submission.deadline > now else {
                self.reject(submission, Rejection(.deadlineExceeded), .deliveryTimeout)
                continue
            }
            if next.count == LeaseRequest.countLimit || bytes + submission.assessment.bytes > Self.bytesPerRequest {
                requests.append(self.begin(next, leader, now: now))
                (next, bytes) = ([], 0)
            }
            next.append(submission)
            bytes += submission.assessment.bytes
        }
        if !next.isEmpty { requests.append(self.begin(next, leader, now: now)) }
        return (requests, leader)
    }

    private mutating func takeQueue() -> [Submission] {
        self.statistics.queued = 0
        return exchange(&self.queue, with: [])
    }

    private mutating func begin(_ submissions: [Submission], _ leader: UInt64, now: Uptime) -> LeaseRequest {
        let operations: [Operation?] = submissions.map {
            Operation(address: $0.address, deadline: $0.deadline, kind: .init($0.operation?.kind))
        }
        let items = submissions.map {
            let remaining = UInt32(clamping: ($0.deadline - now).wholeMilliseconds)
            return LeaseRequest.Item(operation: $0.operation, account: $0.account, remainingMilliseconds: remaining)
        }
        let id = self.nextID
        self.nextID &+= 1
        self.requests[id] = Request(
            leader: leader,
            sent: now,
            operations: operations,
            earliestDeadline: submissions.lazy.map(\.deadline).min() ?? now,
            missing: operations.count,
            nextQuestion: now + Self.firstQuestion,
            questionInterval: Self.firstQuestion
        )
        self.statistics.requests += 1
        self.statistics.sentOperations += UInt64(operations.count)
        self.statistics.inFlight += operations.count
        return LeaseRequest(id: id, items: items)
    }

    // MARK: Outcomes

    /// Handles a response from the controller `peer`.
    package mutating func receive(_ response: LeaseResponse, from peer: UInt64, now: Uptime) {
        // Ignore the response if the request has already ended, or was sent to another controller.
        guard self.requests[response.id]?.leader == peer else {
            self.statistics.strayResponses += 1
            return
        }
        if response.outcomes.isEmpty { self.setAllOutcomes(of: response.id, .unknown(Rejection(.tryAgain)), now: now) }
        self.setOutcomes(response.outcomes, of: response.id, now: now) { outcome in
            switch outcome {
            case .applied: .success
            case .rejected: .rejectedByLeader
            case .unknown: .rejectedLocallyOrUnknown
            }
        }
    }

    /// Rejects the operations of a request that could not be sent. The leader cannot have proposed them.
    package mutating func sendingFailed(_ id: UInt64, now: Uptime) {
        self.setAllOutcomes(of: id, .rejected(Rejection(.tryAgain)), now: now)
    }

    /// Gives operations the outcome `unknown` if their deadline passed at least `grace` ago. Also returns questions
    /// that the caller must send to the leader. Call this every `checkInterval` while requests are in flight.
    package mutating func check(now: Uptime) -> [(question: LeaseRequest, leader: UInt64)] {
        var questions: [(LeaseRequest, UInt64)] = []
        for id in self.requests.keys.sorted() {
            if let request = self.requests[id], request.earliestDeadline + Self.grace <= now {
                let late = request.operations.enumerated().compactMap { index, operation -> IndexedOutcome? in
                    guard let operation, operation.deadline + Self.grace <= now
                    else { return nil }
                    return IndexedOutcome(index: index, outcome: .unknown(Rejection(.deadlineExceeded)))
                }
                self.setOutcomes(late, of: id, now: now) { _ in .responseTimeout }
            }
            guard let request = self.requests[id], request.nextQuestion <= now else { continue }
            let interval = min(request.questionInterval * 2, Self.longestQuestionInterval)
            self.requests[id]?.questionInterval = interval
            self.requests[id]?.nextQuestion = now + interval
            self.statistics.questions += 1
            questions.append((LeaseRequest(id: id, items: []), request.leader))
        }
        return questions
    }

    /// Gives every operation an outcome, and rejects later submissions.
    package mutating func stop(now: Uptime) {
        self.isStopped = true
        for submission in self.takeQueue() { self.reject(submission, Rejection(.tryAgain)) }
        self.endRequests(exceptTo: nil, now: now)
    }

    private mutating func endRequests(exceptTo leader: UInt64?, now: Uptime) {
        for id in self.requests.keys.sorted() where self.requests[id]?.leader != leader {
            self.setAllOutcomes(of: id, .unknown(Rejection(.tryAgain)), now: now)
        }
    }

    private mutating func setAllOutcomes(of id: UInt64, _ outcome: OperationOutcome, now: Uptime) {
        let indices = self.requests[id]?.operations.indices ?? 0..<0
        let outcomes = indices.map { IndexedOutcome(index: $0, outcome: outcome) }
        self.setOutcomes(outcomes, of: id, now: now) { _ in .rejectedLocallyOrUnknown }
    }

    /// Sets the outcomes of operations in the request `id`. Skips operations that already have an outcome.
    ///
    /// - Parameter result: returns how the statistics count an outcome.
    private mutating func setOutcomes(
        _ outcomes: [IndexedOutcome],
        of id: UInt64,
        now: Uptime,
        result: (OperationOutcome) -> LeaseTransportStatistics.Result
    ) {
        guard var request = self.requests.removeValue(forKey: id) else { return }
        let milliseconds = (now - request.sent).wholeMilliseconds
        for outcome in outcomes where request.operations.indices.contains(outcome.index) {
            guard let operation = request.operations[outcome.index].take() else { continue }
            request.missing -= 1
            self.statistics.inFlight -= 1
            self.statistics.ended(operation.kind, result(outcome.outcome), milliseconds: milliseconds)
            self.replies.reply(outcome.outcome, to: operation.address)
        }
        if request.missing > 0 { self.requests[id] = request }
    }

    /// Gives the outcome `rejected` to the operations of a submission that was never sent.
    private mutating func reject(
        _ submission: Submission,
        _ rejection: Rejection,
        _ result: LeaseTransportStatistics.Result = .rejectedLocallyOrUnknown
    ) {
        self.statistics.ended(.init(submission.operation?.kind), result, milliseconds: 0)
        self.replies.reply(.rejected(rejection), to: submission.address)
    }
}
