package import HoldfastConsensus

/// Decides when a leader proposes a log entry, which global time and format the entry has, and what the callers of
/// a failed proposal receive.
///
/// The Raft worker and the simulator both use this type. All times come from the controller's own clock.
package struct Proposer: Sendable {
    /// A log entry to pass to Raft, which returns `tag` together with the result.
    package struct Proposal: Sendable {
        package let tag: UInt64
        /// Nil if there are only reads. Raft then checks the leadership instead of adding an entry.
        package var batch: LeaseBatch?
        /// The number of reads that wait for this entry. They take no space in it.
        package let reads: Int

        package var event: NodeEvent {
            self.batch.map { .propose($0.encoded(), tag: self.tag) } ?? .checkLeadership(tag: self.tag)
        }
    }

    /// The estimate of global time. Followers keep it too, because they may become the leader.
    package private(set) var clock: GlobalClock = .init()
    package private(set) var isServing: Bool = false
    /// The rejection for all queued operations while another controller is the leader. Nil if this controller is the
    /// leader. Also nil while there is no leader, and the operations then stay in the queue.
    package private(set) var rejection: Rejection?
    /// The formats of the next entries; see `chooseFormats`.
    package private(set) var formats = FormatSet.oldest
    /// Set this when the controller begins to stop. It then proposes nothing more.
    package var isDraining = false
    /// Set this to make `tick`, or the next read, cause an entry although the lease state needs none.
    package var needsEntry: Bool = false

    private let operationLimit: Int
    private let firstTime: GlobalTime
    /// Whether `clock` may be behind the leader's clock, as after a restart or a pause of this process.
    private var hasLostTime: Bool = true
    /// When this controller last asked for an entry because of `hasLostTime`.
    private var lastRequest: Duration?
    private var term: UInt64 = 0
    private var pipeline = Pipeline()
    /// The reads that wait for a check of the leadership, by its tag.
    private var reads: [UInt64: [Submission]] = [:]
    private var lastTag: UInt64 = 0

    /// - Parameters:
    ///   - operationLimit: the maximum number of operations in one entry.
    ///   - firstTime: the global time at which a new cluster begins.
    package init(operationLimit: Int, firstTime: GlobalTime = .zero) {
        self.operationLimit = operationLimit
        self.firstTime = firstTime
    }

    /// Whether this follower's clock is behind, and it has asked the leader for an entry.
    package var awaitsEntry: Bool { self.lastRequest != nil }

    /// Whether all proposed entries have a result.
    package var isIdle: Bool { self.pipeline.isEmpty }

    private var mayPropose: Bool { self.isServing && !self.isDraining }

    /// Runs `clock` while there is a leader. `globalTime` is the time in this controller's lease state.
    package mutating func statusChanged(
        _ status: NodeStatus,
        members: ClusterConfiguration,
        globalTime: GlobalTime,
        now: Duration
    ) {
        self.readClock(now: now)
        if status.isServing, !self.isServing || self.term != status.term {
            if !self.clock.isSet { self.clock.set(to: globalTime == .zero ? self.firstTime : globalTime, now: now) }
            // The first entry sets the clocks of the followers to this leader's.
            (self.formats, self.needsEntry, self.lastRequest) = (.oldest, true, nil)
        }
        (self.isServing, self.clock.isRunning) = (status.isServing, status.leader != nil)
        self.term = status.term
        let otherLeader = status.leader?.rawValue == status.id.rawValue ? nil : members.leader(status.leader)
        self.rejection = otherLeader.map { Rejection(.notLeader, leader: $0) }
    }

    /// Records a reading of the controller's own clock. Call this at least once a second.
    package mutating func readClock(now: Duration) {
        if !self.clock.read(now: now) { (self.hasLostTime, self.lastRequest) = (true, nil) }
    }

    /// Sets `clock` to the time of the lease state. Call this after a snapshot, and after each entry without a tag.
    package mutating func follow(_ globalTime: GlobalTime, now: Duration) {
        self.readClock(now: now)
        if globalTime > .zero { self.clock.set(to: globalTime, now: now) }
        if self.lastRequest != nil { (self.hasLostTime, self.lastRequest) = (false, nil) }
    }

    /// Returns whether this follower must ask the leader for a new log entry now. The time in that entry corrects
    /// `clock`. Call this only when the follower has caught up with the log, or it could take an old entry for the new
    /// one.
    package mutating func beginEntryRequest(formats: @autoclosure () -> FormatSet, now: Duration) -> Bool {
        guard self.hasLostTime, self.rejection != nil, formats().allowsSilence else { return false }
        if let last: Duration = self.lastRequest, now < last + .seconds(1) { return false }
        self.lastRequest = now
        return true
    }

    /// Switches to the newest formats that all members can read. Call this before each proposal.
    ///
    /// - Parameters:
    ///   - inUse: the formats of this controller's lease state.
    ///   - readable: for each member, the newest formats that it can read, or nil if it is not connected.
    package mutating func chooseFormats(inUse: FormatSet, readable: [FormatSet?]) {
        self.formats = max(self.formats, inUse, readable.map { $0 ?? .oldest }.min() ?? .oldest)
    }

    /// Returns the earliest time at which to propose the `queued` operations. Nil if there are none, if this controller
    /// cannot propose, or if an entry in flight must end first.
    ///
    /// - Parameter proposeBy: the value of `OperationQueue.proposeBy`.
    package func nextProposal(queued: Int, proposeBy: @autoclosure () -> Duration = .zero) -> Duration? {
        guard self.mayPropose, queued > 0 else { return nil }
        return self.pipeline.nextProposal(queued: queued, limit: self.operationLimit).map { max($0, proposeBy()) }
    }

    /// Returns an entry for submissions from the queue, or nil if there are none. Call this only when `nextProposal`
    /// allows it.
    ///
    /// - Parameters:
    ///   - due: the value of `LeaseState.nextEntry`. From then on, reads get an entry, so that they see expiries.
    ///   - date: the wall clock, in milliseconds since 1970.
    package mutating func propose(
        _ waiting: SubmissionBatch,
        due: @autoclosure () -> GlobalTime,
        now: Duration,
        date: UInt64
    ) -> Proposal? {
        self.readClock(now: now)
        precondition(self.isServing, "only a leader takes submissions from the queue")
        guard !waiting.submissions.isEmpty else { return nil }
        guard self.formats.allowsSilence, !self.needsEntry, waiting.submissions.allSatisfy({ $0.operation == nil }),
            self.clock.time(at: now) < due()
        else {
            return self.add(waiting, now: now, date: date)
        }
        self.lastTag += 1
        self.reads[self.lastTag] = waiting.submissions
        return Proposal(tag: self.lastTag, batch: nil, reads: waiting.submissions.count)
    }

    /// Returns a log entry without operations, if there is a reason for one. Applying it advances global time, so that
    /// leases expire. Returns nil while another entry is in flight, because that entry also advances global time.
    ///
    /// - Parameter due: the value of `LeaseState.nextEntry`.
    package mutating func tick(due: GlobalTime, now: Duration, date: UInt64) -> Proposal? {
        self.readClock(now: now)
        guard self.mayPropose, self.isIdle, self.needsEntry || self.clock.time(at: now) >= due else { return nil }
        return self.add(SubmissionBatch(), now: now, date: date)
    }

    private mutating func add(_ waiting: SubmissionBatch, now: Duration, date: UInt64) -> Proposal {
        let batch = LeaseBatch(
            clock: self.clock.time(at: now),
            date: date,
            durationPercent: waiting.durationPercent,
            operations: waiting.operations,
            version: self.formats.logEntry
        )
        self.lastTag += 1
        self.pipeline.add(waiting.submissions, tag: self.lastTag, now: now)
        return Proposal(tag: self.lastTag, batch: batch, reads: waiting.submissions.count - batch.operations.count)
    }

    /// Ends a proposal that was applied, and returns the submissions that wait for its results.
    package mutating func applied(_ tag: UInt64) -> Pipeline.Entry? {
        self.needsEntry = false
        return self.pipeline.remove(tag)
    }

    /// Ends a successful check of the leadership, and returns the replies to its reads.
    package mutating func confirmed(_ tag: UInt64, index: LogIndex) -> ReplyBatcher {
        ReplyBatcher(.applied(nil, index: index), to: self.reads.removeValue(forKey: tag) ?? [])
    }

    /// Ends a proposal that has failed or whose outcome is unknown, and returns the replies to its callers.
    package mutating func failed(_ tag: UInt64, _ failure: ProposalFailure, members: ClusterConfiguration)
        -> ReplyBatcher
    {
        let outcome: OperationOutcome =
            switch failure {
            case .notLeader(let leader): .rejected(Rejection(.notLeader, leader: members.leader(leader)))
            case .overloaded, .tooLarge: .rejected(Rejection(.overloaded))
            case .draining: .rejected(Rejection(.stopping))
            case .unknown: .unknown(Rejection(.tryAgain))
            }
        return ReplyBatcher(
            outcome,
            to: self.pipeline.remove(tag)?.submissions ?? self.reads.removeValue(forKey: tag) ?? []
        )
    }

    /// Ends all proposals because Raft stops, and returns the replies to their callers. Another leader may still commit
    /// the entries.
    package mutating func stop() -> ReplyBatcher {
        self.isServing = false
        let reads: [Submission] = exchange(&self.reads, with: [:]).values.flatMap(\.self)
        return ReplyBatcher(.unknown(Rejection(.stopping)), to: self.pipeline.removeAll() + reads)
    }
}

extension ClusterConfiguration {
    /// Returns the id and the address of a leader. Nil if it is unknown, or not a member.
    package func leader(_ id: ServerID?) -> Leader? {
        self.servers.first { $0.id.rawValue == id?.rawValue }.map { Leader(id: $0.id.rawValue, address: $0.address) }
    }
}
