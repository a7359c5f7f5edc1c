import HoldfastConsensus

/// Checks the guarantees of Raft during a simulation. The simulation calls a method for each step of a controller, for
/// example when a controller has committed entries. The method throws if the step violates a guarantee.
struct ConsensusChecker {
    /// An entry that at least one controller has appended to its log, and the term of the entry before it. If two
    /// controllers have an entry with the same index and term, both this entry and the one before it must be the same.
    private struct Known {
        var entry: Entry
        var previousTerm: Term
    }

    /// The term of a committed entry. `committedIn` is the term in which a controller first reported the entry as
    /// committed.
    private struct Committed {
        var term: Term
        var committedIn: Term
    }

    private var leaders: [Term: ServerID] = [:]
    private var votes: [ServerID: (term: Term, vote: ServerID?)] = [:]
    /// All entries that controllers have appended to their logs. Element n contains the entries with index n. There can
    /// be several for one index, because uncommitted entries can be replaced.
    private var known: [[Known]] = [[]]
    private var committed: [Committed] = [Committed(term: 0, committedIn: 0)]
    private var snapshots: [LogIndex: [UInt8]] = [:]

    /// The highest commit index that any controller has reported.
    var commitIndex: LogIndex { LogIndex(self.committed.count - 1) }
    var elections: Int { self.leaders.count }

    /// Records that a controller has stored its term and vote. Throws if it has changed its vote within a term, or has
    /// gone back to an earlier term.
    mutating func saved(_ term: Term, _ vote: ServerID?, by server: ServerID) throws(Violation) {
        if let last = self.votes[server] {
            guard term >= last.term else { throw Violation("\(server) went back from term \(last.term) to \(term)") }
            if term == last.term, let before = last.vote, before != vote {
                throw Violation(
                    "\(server) voted twice in term \(term): for \(before), then \(vote?.description ?? "-")"
                )
            }
        }
        self.votes[server] = (term, vote)
    }

    /// Records that a controller has appended entries. Throws if another controller had an entry with the same index
    /// and term, but with different contents or after a different entry. Also throws if an entry has an earlier term
    /// than the one before it.
    mutating func appended(_ entries: [Entry], at index: LogIndex, previousTerm: Term?) throws(Violation) {
        guard var previous = previousTerm ?? (index == 1 ? 0 : nil) else {
            throw Violation("entries at \(index) have no predecessor")
        }
        for (offset, entry) in entries.enumerated() {
            let position = Int(index) + offset
            guard entry.term >= previous else {
                throw Violation("entry \(position) has an earlier term than the one before it")
            }
            while self.known.count <= position { self.known.append([]) }
            if let same = self.known[position].first(where: { $0.entry.term == entry.term }) {
                guard same.entry == entry else {
                    throw Violation("two different entries \(position) of term \(entry.term)")
                }
                guard same.previousTerm == previous else {
                    throw Violation("entry \(position) of term \(entry.term) follows different entries")
                }
            } else {
                self.known[position].append(Known(entry: entry, previousTerm: previous))
            }
            previous = entry.term
        }
    }

    /// Records that the commit index of a controller has changed. Throws if it went back, or if other controllers have
    /// committed different entries.
    ///
    /// - Parameter termAt: returns the term of an entry in the log of this controller.
    mutating func commits(
        from old: LogIndex,
        to index: LogIndex,
        in term: Term,
        by server: ServerID,
        termAt: (LogIndex) -> Term?
    ) throws(Violation) {
        guard index >= old else { throw Violation("commit index of \(server) went back from \(old) to \(index)") }
        guard index > old else { return }
        for position in (old + 1)...index {
            let entryTerm = termAt(position)
            if position < self.committed.count {
                let expected = self.committed[Int(position)].term
                guard entryTerm == nil || entryTerm == expected else {
                    throw Violation("\(server) commits \(position) with term \(entryTerm ?? 0), others \(expected)")
                }
            } else {
                guard let entryTerm else { throw Violation("\(server) commits \(position), which it does not have") }
                self.committed.append(Committed(term: entryTerm, committedIn: term))
            }
        }
    }

    /// Records that a controller has become the leader. Throws if its term already has another leader, or if its log
    /// lacks an entry that was committed in an earlier term.
    mutating func leads(
        _ server: ServerID,
        term: Term,
        lastIndex: LogIndex,
        firstIndex: LogIndex,
        termAt: (LogIndex) -> Term?
    ) throws(Violation) {
        if let other = self.leaders[term] {
            guard other == server else { throw Violation("\(other) and \(server) both lead term \(term)") }
            return
        }
        self.leaders[term] = server
        var position = self.commitIndex
        while position >= firstIndex, position > 0 {
            let entry = self.committed[Int(position)]
            if entry.committedIn < term {
                guard position <= lastIndex, termAt(position) == entry.term else {
                    throw Violation("\(server) leads term \(term) without committed entry \(position)")
                }
            }
            position -= 1
        }
    }

    /// Checks an entry that a controller has applied. It must be the entry that was committed at this index.
    func applied(_ index: LogIndex, term: Term?, by server: ServerID) throws(Violation) {
        guard index <= self.commitIndex else { throw Violation("\(server) applied \(index), which is not committed") }
        guard term == self.committed[Int(index)].term else {
            throw Violation("\(server) applied another entry \(index) than was committed")
        }
    }

    /// Records the encoded state of a controller after the entry `index`. Throws if another controller had a different
    /// state after this entry.
    mutating func snapshot(_ data: [UInt8], at index: LogIndex, by server: ServerID) throws(Violation) {
        if let other = self.snapshots[index] {
            guard other == data else { throw Violation("snapshot \(index) of \(server) differs from another's") }
        } else {
            self.snapshots[index] = data
        }
    }

    /// Checks a snapshot that a controller begins to install. It must be the same as the one that another controller
    /// has taken at this index.
    func installs(_ snapshot: Snapshot, by server: ServerID) throws(Violation) {
        guard snapshot.index <= self.commitIndex, snapshot.term == self.committed[Int(snapshot.index)].term else {
            throw Violation(
                "\(server) installs a snapshot of \(snapshot.index), which differs from the committed entry"
            )
        }
        guard self.snapshots[snapshot.index] == snapshot.data else {
            throw Violation("the snapshot \(snapshot.index) that \(server) installs differs from the one that was sent")
        }
    }
}
