import HoldfastResources
import Leases
import Utilities

/// The operations that this controller forwards to the leader, until each has an outcome. They are first queued, and
/// then sent in requests.
///
/// This type has no side effects. `LeaseTransportWorker` sends the requests that the methods return, and delivers the
/// outcomes in `replies`.
///
/// If an operation was not sent, its outcome is `rejected`. If it was sent but the leader's response is missing, the
/// outcome is `unknown`, because the leader may have proposed the operation.
///
/// Requests and responses can be lost. So if a response takes long, `check` returns a question for the leader: is it
/// still working on the request? `LeaseRequest` describes this question.
struct PendingRequests: Sendable {
    /// If outcomes are still missing this long after a request was sent, the leader is asked whether it is still
    /// working on the request. More questions follow. The time between them doubles each time, up to
    /// `longestQuestionInterval`.
    static let firstQuestion = Duration.milliseconds(150)
    static let longestQuestionInterval = Duration.seconds(1)
    /// Call `check` at this interval while requests are in flight.
    static let checkInterval = Duration.milliseconds(50)
    /// How long to wait for an outcome after the deadline of the operation. The leader rejects operations at their
    /// deadline, and its response needs some time.
    static let grace = Duration.milliseconds(100)
    /// The maximum total size of the operations in one request, in bytes. A larger operation gets its own request.
    static let bytesPerRequest = 256 << 10
    /// How long the leader's latest `OperationLoad` is valid. During this time, this controller itself rejects the
    /// operations that the leader would reject because of overload.
    ///
    /// The leader sends its load only with its responses. Without a time limit, this controller could still reject
    /// operations long after the overload has ended, for example if a response is lost.
    static let loadValidity = Duration.milliseconds(250)
    /// The retry delay for operations that are rejected because too many others have no outcome yet, in milliseconds.
    static let retryAfterMilliseconds: UInt64 = 500

    /// An operation that was sent and has no outcome yet.
    private struct Operation: Sendable {
        /// The index of its submission in `Request.submissions`, and its position in that submission.
        let submission: UInt16
        let offset: UInt16
        let kind: LeaseTransportStatistics.Operation
    }

    private struct Request: Sendable {
        let leader: UInt64
        let sent: Uptime
        let submissions: [(address: ReplyAddress, deadline: Uptime)]
        /// The operations in the order of the request. `nil` replaces an operation that already has an outcome.
        var operations: [Operation?]
        let earliestDeadline: Uptime
        var missing: Int
        var nextQuestion: Uptime
        var questionInterval: Duration
    }

    /// The maximum number of operations that are queued or in flight.
    private let limit: Int
    private var nextID: UInt64
    /// The leader to which the queued submissions will be sent.
    private var leader: Leader?
    private var queue: [Submission] = []
    private var requests: [UInt64: Request] = [:]
    private(set) var load = ReportedLoad()
    private var isStopped = false
    private(set) var statistics = LeaseTransportStatistics()
    /// Outcomes that `LeaseTransportWorker` has to deliver.
    private(set) var replies: [(address: ReplyAddress, outcome: OperationOutcome)] = []

    /// Creates an empty collection of requests.
    ///
    /// - Parameter firstID: the id of the first request. It is random, so that new requests do not get the ids of
    ///   requests from before a restart. Otherwise a late response could match the wrong request.
    init(limit: Int = 65_536, firstID: UInt64 = .random(in: 0...UInt64.max)) {
        self.limit = limit
        self.nextID = firstID
    }

    var hasRequestsInFlight: Bool { !self.requests.isEmpty }

    mutating func takeReplies() -> [(address: ReplyAddress, outcome: OperationOutcome)] {
        defer { self.replies = [] }
        return self.replies
    }

    // MARK: Sending

    /// Queues submissions for the next requests. If this returns true, the caller must schedule a call of
    /// `nextRequests`. The result is false if such a call is already scheduled, or if all submissions were rejected.
    mutating func submit(_ submissions: [Submission], to leader: Leader, now: Uptime) -> Bool {
        if self.isStopped {
            for submission in submissions { self.reject(submission, Rejection(.tryAgain)) }
            return false
        }
        if self.leader != leader {
            for submission in self.takeQueue() { self.reject(submission, Rejection(.notLeader, leader: leader)) }
            // The previous leader may never respond. So operations that were sent to it get the outcome `unknown`.
            self.endRequests(exceptTo: leader.id, now: now)
            self.leader = leader
            self.load = ReportedLoad()
        }
        let wasEmpty = self.queue.isEmpty
        for submission in submissions {
            if self.statistics.queued + self.statistics.inFlight + submission.count
                <= self.limit(for: submission.operationClass)
            {
                self.queue.append(submission)
                self.statistics.queued += submission.count
            } else {
                self.statistics.dropped += UInt64(submission.count)
                self.reject(
                    submission,
                    Rejection(.overloaded, retryAfterMilliseconds: Self.retryAfterMilliseconds)
                )
            }
        }
        return wasEmpty && !self.queue.isEmpty
    }

    /// Returns the limit for a new operation of this class. If this many operations are already queued or in flight,
    /// the new one is rejected. Claims have the lowest limit. Revocations, pins and operations on the controllers' own
    /// leases have the highest.
    private func limit(for operationClass: OperationClass) -> Int {
        switch operationClass {
        case .claim: self.limit / 2
        case .read: self.limit * 5 / 8
        case .extend: self.limit * 7 / 8
        case .critical: self.limit
        }
    }

    /// Removes all queued submissions and returns the requests that contain them. All requests are for the same leader.
    /// Submissions that have expired or were cancelled are rejected and not sent.
    mutating func nextRequests(now: Uptime) -> (requests: [LeaseRequest], leader: UInt64) {
        let submissions = self.takeQueue()
        guard let leader = self.leader?.id else { return ([], 0) }
        var requests: [LeaseRequest] = []
        var (next, count, bytes): ([Submission], Int, Int) = ([], 0, 0)
        func add(_ submission: Submission) {
            if !next.isEmpty, !Self.fits(count: count + submission.count, bytes: bytes + submission.approximateBytes) {
                requests.append(self.begin(next, leader, now: now))
                (next, count, bytes) = ([], 0, 0)
            }
            next.append(submission)
            count += submission.count
            bytes += submission.approximateBytes
        }
        for submission in submissions {
            if submission.deadline <= now {
                self.reject(submission, Rejection(.deadlineExceeded), .deliveryTimeout)
                continue
            }
            if submission.address.isCancelled {
                self.reject(submission, Rejection(.abandoned))
                continue
            }
            if Self.fits(count: submission.count, bytes: submission.approximateBytes) {
                add(submission)
            } else {
                for single in submission.singles { add(single) }
            }
        }
        if !next.isEmpty { requests.append(self.begin(next, leader, now: now)) }
        return (requests, leader)
    }

    private static func fits(count: Int, bytes: Int) -> Bool {
        count <= LeaseRequest.countLimit && bytes <= Self.bytesPerRequest
    }

    private mutating func takeQueue() -> [Submission] {
        self.statistics.queued = 0
        return exchange(&self.queue, with: [])
    }

    /// Returns the items of a request. Each bulk submission gets its own item, so that the leader can queue it as a whole. Consecutive single
    /// operations share an item if they have the same class and remaining time.
    private static func items(_ submissions: [Submission], now: Uptime) -> [LeaseRequest.Item] {
        var items: [LeaseRequest.Item] = []
        var previous: (operationClass: OperationClass, remaining: UInt32)?
        for submission in submissions {
            let remaining = UInt32(clamping: (submission.deadline - now).wholeMilliseconds)
            let isSingle = submission.operations.count == 1
            if isSingle, let previous, previous == (submission.operationClass, remaining) {
                items[items.count - 1].operations += submission.operations
            } else {
                items.append(LeaseRequest.Item(operations: submission.operations, remainingMilliseconds: remaining))
            }
            previous = isSingle ? (submission.operationClass, remaining) : nil
        }
        return items
    }

    private mutating func begin(_ submissions: [Submission], _ leader: UInt64, now: Uptime) -> LeaseRequest {
        var operations: [Operation?] = []
        for index in submissions.indices {
            submissions[index].forEachKind { offset, kind in
                operations.append(Operation(submission: UInt16(index), offset: UInt16(offset), kind: .init(kind)))
            }
        }
        let id = self.nextID
        self.nextID &+= 1
        self.requests[id] = Request(
            leader: leader,
            sent: now,
            submissions: submissions.map { ($0.address, $0.deadline) },
            operations: operations,
            earliestDeadline: submissions.lazy.map(\.deadline).min() ?? now,
            missing: operations.count,
            nextQuestion: now + Self.firstQuestion,
            questionInterval: Self.firstQuestion
        )
        self.statistics.requests += 1
        self.statistics.sentOperations += UInt64(operations.count)
        self.statistics.inFlight += operations.count
        return LeaseRequest(id: id, items: Self.items(submissions, now: now))
    }

    // MARK: Outcomes

    /// Handles a response from the controller `peer`.
    mutating func receive(_ response: LeaseResponse, from peer: UInt64, now: Uptime) {
        // Ignore the response if the request has already ended, or was sent to another controller.
        guard self.requests[response.id]?.leader == peer else {
            self.statistics.strayResponses += 1
            return
        }
        if peer == self.leader?.id { self.load = ReportedLoad(load: response.load, received: now) }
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
    mutating func sendingFailed(_ id: UInt64, now: Uptime) {
        self.setAllOutcomes(of: id, .rejected(Rejection(.tryAgain)), now: now)
    }

    /// Gives operations the outcome `unknown` if their deadline passed at least `grace` ago. Also returns questions
    /// that the caller must send to the leader. Call this every `checkInterval` while requests are in flight.
    mutating func check(now: Uptime) -> [(question: LeaseRequest, leader: UInt64)] {
        var questions: [(LeaseRequest, UInt64)] = []
        for id in Array(self.requests.keys) {
            if let request = self.requests[id], request.earliestDeadline + Self.grace <= now {
                let late = request.operations.enumerated().compactMap { index, operation -> IndexedOutcome? in
                    guard let operation, request.submissions[Int(operation.submission)].deadline + Self.grace <= now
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
    mutating func stop(now: Uptime) {
        self.isStopped = true
        for submission in self.takeQueue() { self.reject(submission, Rejection(.tryAgain)) }
        self.endRequests(exceptTo: nil, now: now)
    }

    private mutating func endRequests(exceptTo leader: UInt64?, now: Uptime) {
        for (id, request) in self.requests where request.leader != leader {
            self.setAllOutcomes(of: id, .unknown(Rejection(.tryAgain)), now: now)
        }
    }

    private mutating func setAllOutcomes(of id: UInt64, _ outcome: OperationOutcome, now: Uptime) {
        let indices = self.requests[id]?.operations.indices ?? 0..<0
        let outcomes = indices.map { IndexedOutcome(index: $0, outcome: outcome) }
        self.setOutcomes(outcomes, of: id, now: now) { _ in .rejectedLocallyOrUnknown }
    }

    /// Gives operations of a request their outcomes, unless they already have one.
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
            let address = request.submissions[Int(operation.submission)].address.advanced(by: Int(operation.offset))
            self.replies.append((address, outcome.outcome))
        }
        if request.missing > 0 { self.requests[id] = request }
    }

    /// Gives the outcome `rejected` to the operations of a submission that was never sent.
    private mutating func reject(
        _ submission: Submission,
        _ rejection: Rejection,
        _ result: LeaseTransportStatistics.Result = .rejectedLocallyOrUnknown
    ) {
        submission.forEachKind { offset, kind in
            self.statistics.ended(.init(kind), result, milliseconds: 0)
            self.replies.append((submission.address.advanced(by: offset), .rejected(rejection)))
        }
    }
}

/// Which operations the leader accepts according to its latest response, and when this response arrived.
struct ReportedLoad: Sendable {
    var load = OperationLoad()
    var received = Uptime.zero

    /// Returns the load. After `PendingRequests.loadValidity`, the result says that all operations are accepted.
    func current(now: Uptime) -> OperationLoad {
        now - self.received < PendingRequests.loadValidity ? self.load : OperationLoad()
    }
}
