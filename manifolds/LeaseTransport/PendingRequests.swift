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
        var items: [LeaseRequest.Item] = []
        var operations: [Operation?] = []
        var bytes = 0
        for submission in submissions {
            if submission.deadline <= now {
                self.reject(submission, Rejection(.deadlineExceeded), .deliveryTimeout)
                continue
            }
            if submission.address.isCancelled {
                self.reject(submission, Rejection(.abandoned))
                continue
            }
            let remaining = UInt32(clamping: (submission.deadline - now).wholeMilliseconds)
            submission.forEachOperation { operation, address in
                let size = operation?.approximateBytes ?? submission.approximateBytes
                if items.count == LeaseRequest.itemLimit || bytes + size > Self.bytesPerRequest, !items.isEmpty {
                    requests.append(self.begin(items, operations, leader, now: now))
                    (items, operations, bytes) = ([], [], 0)
                }
                bytes += size
                items.append(LeaseRequest.Item(operation: operation, remainingMilliseconds: remaining))
                operations.append(Operation(address: address, deadline: submission.deadline, kind: .init(operation)))
            }
        }
        if !items.isEmpty { requests.append(self.begin(items, operations, leader, now: now)) }
        return (requests, leader)
    }

    private mutating func takeQueue() -> [Submission] {
        self.statistics.queued = 0
        return exchange(&self.queue, with: [])
    }

    private mutating func begin(
        _ items: [LeaseRequest.Item],
        _ operations: [Operation?],
        _ leader: UInt64,
        now: Uptime
    ) -> LeaseRequest {
        let id = self.nextID
        self.nextID &+= 1
        self.requests[id] = Request(
            leader: leader,
            sent: now,
            operations: operations,
            earliestDeadline: operations.lazy.compactMap { $0?.deadline }.min() ?? now,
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
    mutating func receive(_ response: LeaseResponse, from peer: UInt64, now: Uptime) {
        // Ignore the response if the request has already ended, or was sent to another controller.
        guard self.requests[response.id]?.leader == peer else {
            self.statistics.strayResponses += 1
            return
        }
        if peer == self.leader?.id { self.load = ReportedLoad(load: response.load, received: now) }
        if response.outcomes.isEmpty { self.setAllOutcomes(of: response.id, .unknown(Rejection(.tryAgain)), now: now) }
        for outcome in response.outcomes {
            let result: LeaseTransportStatistics.Result =
                switch outcome.outcome {
                case .applied: .success
                case .rejected: .rejectedByLeader
                case .unknown: .rejectedLocallyOrUnknown
                }
            self.setOutcome(outcome.index, of: response.id, outcome.outcome, result, now: now)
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
                for (index, operation) in request.operations.enumerated() {
                    guard let operation, operation.deadline + Self.grace <= now else { continue }
                    self.setOutcome(index, of: id, .unknown(Rejection(.deadlineExceeded)), .responseTimeout, now: now)
                }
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
        for index in indices { self.setOutcome(index, of: id, outcome, .rejectedLocallyOrUnknown, now: now) }
    }

    /// Gives one operation its outcome, unless it already has one.
    private mutating func setOutcome(
        _ index: Int,
        of id: UInt64,
        _ outcome: OperationOutcome,
        _ result: LeaseTransportStatistics.Result,
        now: Uptime
    ) {
        // Change the request in place, because copying all its operations for each outcome would take too long.
        guard let position = self.requests.index(forKey: id),
            self.requests.values[position].operations.indices.contains(index),
            let operation = self.requests.values[position].operations[index]
        else { return }
        self.requests.values[position].operations[index] = nil
        self.requests.values[position].missing -= 1
        self.statistics.inFlight -= 1
        self.statistics.ended(operation.kind, result, after: now - self.requests.values[position].sent)
        self.replies.append((operation.address, outcome))
        if self.requests.values[position].missing == 0 { self.requests.remove(at: position) }
    }

    /// Gives the outcome `rejected` to the operations of a submission that was never sent.
    private mutating func reject(
        _ submission: Submission,
        _ rejection: Rejection,
        _ result: LeaseTransportStatistics.Result = .rejectedLocallyOrUnknown
    ) {
        submission.forEachOperation { operation, address in
            self.statistics.ended(.init(operation), result, after: .zero)
            self.replies.append((address, .rejected(rejection)))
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
