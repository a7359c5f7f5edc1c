internal import HoldfastCRaft

// Conversions between Swift values and the C structures of libraft, the C library that implements Raft. libraft frees
// some of these structures itself. The comments say which ones the caller must free.

/// Owns the memory of one Raft server in libraft, and frees it.
struct CoreHandle: ~Copyable {
    let core: UnsafeMutablePointer<raft>
    /// An empty C string that is passed to libraft as the sender's address in every message. It must stay valid while
    /// libraft handles the message. Messages are routed by id, so the real address is not needed.
    let senderAddress: UnsafeMutablePointer<CChar>

    /// Creates a Raft server in libraft, but does not start it yet.
    init(
        server: Server,
        options: RaftCoreOptions
    ) throws(RaftCoreError) {
        let core = UnsafeMutablePointer<raft>.allocate(capacity: 1)
        UnsafeMutableRawPointer(core).initializeMemory(as: UInt8.self, repeating: 0, count: MemoryLayout<raft>.size)
        let result = raft_init(core, nil, nil, server.id.rawValue, server.address)
        guard result == 0 else {
            core.deallocate()
            throw RaftCoreError(coreResult: result, doing: "creating the consensus core")
        }
        // Set the seed first, because `raft_set_election_timeout` already chooses a random timeout.
        raft_seed(core, options.seed)
        // Remove libraft's tracer, which is its debug logger. Even if the tracer prints nothing, it formats messages in
        // buffers that all Raft servers of the process share. Several threads could then write to the same buffer.
        core.pointee.tracer = nil
        raft_set_election_timeout(core, UInt32(clamping: options.electionTimeout))
        raft_set_heartbeat_timeout(core, UInt32(clamping: options.heartbeatInterval))
        raft_set_install_snapshot_timeout(core, UInt32(clamping: options.installSnapshotTimeout))
        raft_set_pre_vote(core, options.preVote)
        raft_set_max_inflight_entries(core, UInt32(clamping: max(1, options.inFlightEntries)))
        self.core = core
        self.senderAddress = .allocate(capacity: 1)
        self.senderAddress.initialize(to: 0)
    }

    deinit {
        raft_close(self.core, nil)
        self.core.deallocate()
        self.senderAddress.deallocate()
    }

    var errorMessage: String { String(cString: raft_errmsg(self.core)) }
    var term: Term { raft_current_term(self.core) }
    var commitIndex: LogIndex { raft_commit_index(self.core) }
    var lastIndex: LogIndex { raft_last_index(self.core) }
    var timeout: Milliseconds { raft_timeout(self.core) }
    var votedFor: ServerID? { Self.server(raft_voted_for(self.core)) }
    var transferee: ServerID? { Self.server(raft_transferee(self.core)) }

    var leader: ServerID? {
        var id: raft_id = 0
        var address: UnsafePointer<CChar>?
        raft_leader(self.core, &id, &address)
        return Self.server(id)
    }

    func matchIndex(of server: ServerID) -> LogIndex? {
        var index: raft_index = 0
        return raft_match_index(self.core, server.rawValue, &index) == 0 ? index : nil
    }

    /// Changes whether this server is a voter in libraft's current configuration. See
    /// `LibraftWorkarounds.standbyVotes`.
    func setVoter(_ isVoter: Bool) {
        let configuration = self.core.pointee.configuration
        for index in 0..<Int(configuration.n) where configuration.servers[index].id == self.core.pointee.id {
            configuration.servers[index].role = Int32(isVoter ? RAFT_VOTER : RAFT_STANDBY)
        }
    }

    /// Makes a follower forget its leader. libraft has no function for this.
    func forgetLeader() { if self.role == .follower { self.core.pointee.follower_state.current_leader.id = 0 } }

    func setElectionTimeout(_ timeout: Milliseconds) {
        if self.core.pointee.election_timeout != timeout {
            raft_set_election_timeout(self.core, UInt32(clamping: timeout))
        }
    }

    /// Delays the election timer by `delay`. The timer never fires later than it would if it were restarted at `now`.
    func delayElectionTimer(by delay: Milliseconds, now: Milliseconds) {
        self.core.pointee.election_timer_start = min(self.core.pointee.election_timer_start + delay, now)
    }

    /// Marks the election timer as expired, so that the next `timeout` event starts an election. Starting the election
    /// restarts the timer.
    func expireElectionTimer() {
        if self.role == .follower { self.core.pointee.follower_state.randomized_election_timeout = 0 }
        if self.role == .candidate { self.core.pointee.candidate_state.randomized_election_timeout = 0 }
    }

    var isInPreVote: Bool { self.role == .candidate && self.core.pointee.candidate_state.in_pre_vote }

    /// Makes a candidate's next election begin with a pre-vote. libraft would hold a pre-vote only before the
    /// candidate's first election.
    func returnToPreVote() { if self.role == .candidate { self.core.pointee.candidate_state.in_pre_vote = true } }

    var role: Role {
        switch raft_state(self.core) {
        case RAFT_FOLLOWER: .follower
        case RAFT_CANDIDATE: .candidate
        case RAFT_LEADER: .leader
        default: .unavailable
        }
    }

    /// Converts the id of a server from libraft. The id 0 means that there is no server.
    private static func server(_ id: raft_id) -> ServerID? { id == 0 ? nil : ServerID(id) }
}

/// Log entries as a C array for libraft.
///
/// The array does not contain the payloads of commands and barriers, because libraft never reads them. Only a
/// configuration entry has a payload, in libraft's own encoding.
///
/// When libraft returns some of these entries, it returns a pointer into this array. `slice` returns the Swift entries
/// for such a pointer.
///
/// The memory is not freed automatically. libraft frees some parts of it, depending on the event. The caller must free
/// the others with `freeArray` and `freeBytes`.
struct EntryArray {
    let first: UnsafeMutablePointer<raft_entry>
    let entries: [Entry]
    private let bytes: UnsafeMutableRawPointer

    /// Copies entries into a new C array. There must be at least one entry, and all configurations must be valid.
    init(_ entries: [Entry]) throws(RaftCoreError) {
        var configurations: [UInt8] = []
        var ranges: [Int: Range<Int>] = [:]
        for (offset, entry) in entries.enumerated() where entry.kind == .configuration {
            guard let configuration = entry.configuration else { throw .badEvent("a configuration is not valid") }
            let start = configurations.count
            configurations += try configuration.encodedForCore()
            ranges[offset] = start..<configurations.count
        }
        let size = max(1, configurations.count)
        guard let bytes = raft_malloc(size),
            let array = raft_malloc(MemoryLayout<raft_entry>.stride * max(1, entries.count))
        else { throw .outOfMemory(doing: "copying entries") }
        bytes.initializeMemory(as: UInt8.self, repeating: 0, count: size)
        bytes.copyMemory(from: configurations, byteCount: configurations.count)
        self.bytes = bytes
        self.entries = entries
        self.first = array.bindMemory(to: raft_entry.self, capacity: max(1, entries.count))
        for (offset, entry) in entries.enumerated() {
            var slot = raft_entry()
            slot.term = entry.term
            slot.type =
                switch entry.kind {
                case .command: RAFT_COMMAND
                case .barrier: RAFT_BARRIER
                case .configuration: RAFT_CHANGE
                }
            let range = ranges[offset] ?? 0..<0
            slot.buf.base = bytes + range.lowerBound
            slot.buf.len = range.count
            slot.batch = bytes
            (self.first + offset).initialize(to: slot)
        }
    }

    /// Frees the array, but not the payloads of its entries.
    func freeArray() { raft_free(self.first) }

    /// Frees the payloads of the entries.
    func freeBytes() { raft_free(self.bytes) }

    /// Returns `count` entries, beginning with the one that `batch` points to. Returns nil if `batch` does not point
    /// into this array.
    func slice(from batch: UnsafeMutablePointer<raft_entry>, count: Int) -> [Entry]? {
        let offset = batch - self.first
        guard offset >= 0, offset + count <= self.entries.count else { return nil }
        return count == self.entries.count ? self.entries : Array(self.entries[offset..<offset + count])
    }
}

extension ClusterConfiguration {
    /// Converts the configuration for libraft. The caller must free the result with `raft_configuration_close`, or pass
    /// it to libraft.
    func makeCoreConfiguration() throws(RaftCoreError) -> raft_configuration {
        var configuration = raft_configuration()
        raft_configuration_init(&configuration)
        for server in self.servers {
            let result = raft_configuration_add(
                &configuration,
                server.id.rawValue,
                server.address,
                Int32(server.isVoter ? RAFT_VOTER : RAFT_STANDBY)
            )
            guard result == 0 else {
                raft_configuration_close(&configuration)
                throw RaftCoreError(coreResult: result, doing: "adding controller \(server.id)")
            }
        }
        return configuration
    }

    /// Encodes the configuration as libraft does for the payload of a configuration entry.
    ///
    /// Always pass these bytes to libraft, and never bytes from a peer or a disk. libraft's decoder does not check all
    /// bounds.
    func encodedForCore() throws(RaftCoreError) -> [UInt8] {
        var configuration = try self.makeCoreConfiguration()
        defer { raft_configuration_close(&configuration) }
        var buffer = raft_buffer()
        let result = raft_configuration_encode(&configuration, &buffer)
        guard result == 0 else { throw RaftCoreError(coreResult: result, doing: "encoding the configuration") }
        defer { raft_free(buffer.base) }
        return Array(UnsafeRawBufferPointer(start: buffer.base, count: buffer.len))
    }
}

extension SnapshotMetadata {
    /// Converts the metadata for libraft. libraft frees the configuration in the result.
    func makeCoreMetadata() throws(RaftCoreError) -> raft_snapshot_metadata {
        var metadata = raft_snapshot_metadata()
        metadata.index = self.index
        metadata.term = self.term
        metadata.configuration = try self.configuration.makeCoreConfiguration()
        metadata.configuration_index = self.configurationIndex
        return metadata
    }
}

extension RaftCoreError {
    /// Creates the error for a nonzero result code from libraft.
    init(coreResult: Int32, detail: String = "", doing activity: String) {
        let reason = detail.isEmpty ? String(cString: raft_strerror(coreResult)) : detail
        switch Int(coreResult) {
        case RAFT_NOTLEADER:
            self.init(.notLeader, "\(activity): this controller is not the leader", remedy: "ask the leader")
        case RAFT_CANTCHANGE: self = .badEvent("\(activity): an earlier change of the members is not complete")
        case RAFT_BADID, RAFT_NOTFOUND:
            self.init(.noSuchServer, "\(activity): \(reason)", remedy: "name another voter of this cluster")
        case RAFT_SHUTDOWN: self = .conflictingHistory(activity)
        case RAFT_NOMEM: self = .outOfMemory(doing: activity)
        default:
            self.init(.failed, "\(activity): \(reason) (code \(coreResult))", remedy: "restart this controller")
        }
    }

    static func outOfMemory(doing activity: String) -> RaftCoreError {
        RaftCoreError(
            .outOfMemory,
            "\(activity): out of memory",
            remedy: "give the process more memory and restart it"
        )
    }
}
