import HoldfastConsensus
import HoldfastLeases
import Testing

@Suite struct ProposerTests {
    private var proposer = Proposer(operationLimit: 10)
    private let members = ClusterConfiguration(
        servers: (1...3).map { Server(id: ServerID($0), address: "host-\($0):1") }
    )

    /// Reports the current leader to the proposer of controller 1.
    private mutating func setLeader(_ leader: UInt64?, term: Term, globalTime: UInt64 = 0, now: Duration) {
        let status = NodeStatus(
            id: ServerID(1),
            role: leader == 1 ? .leader : .follower,
            term: term,
            leader: leader.map(ServerID.init),
            commitIndex: 0,
            appliedIndex: 0,
            isServing: leader == 1
        )
        self.proposer.statusChanged(
            status,
            members: self.members,
            globalTime: GlobalTime(milliseconds: globalTime),
            now: now
        )
    }

    /// Reads the clock in each of these seconds.
    private mutating func pass(_ seconds: ClosedRange<Int>) {
        for second in seconds { self.proposer.readClock(now: .seconds(second)) }
    }

    @Test("a new leader continues from the latest entry plus its age, which does not grow without a leader")
    mutating func clock() {
        self.setLeader(2, term: 2, now: .seconds(10))
        self.proposer.follow(GlobalTime(milliseconds: 1_000), now: .seconds(10))
        self.pass(11...15)
        self.setLeader(nil, term: 3, now: .seconds(15))
        self.pass(16...77)
        self.setLeader(1, term: 3, globalTime: 1_000, now: .seconds(77))
        let entry = self.proposer.tick(due: .distantFuture, now: .seconds(78), date: 9)?.batch
        #expect(entry == LeaseBatch(clock: GlobalTime(milliseconds: 7_000), date: 9, operations: [], version: 9))
    }

    @Test("guarantee 2: a follower's clock goes back with an entry of a leader that has lost time")
    mutating func goesBack() {
        self.setLeader(2, term: 2, now: .zero)
        self.proposer.follow(GlobalTime(milliseconds: 1_000), now: .zero)
        self.pass(1...9)
        self.proposer.follow(GlobalTime(milliseconds: 1_500), now: .seconds(9))
        #expect(self.proposer.clock.time(at: .seconds(10)).milliseconds == 2_500)
    }

    @Test("after its first entry, a leader proposes an empty one only when it is due or requested")
    mutating func silence() throws {
        self.setLeader(1, term: 2, now: .zero)
        var proposed: [Int] = []
        for second in 0...12 {
            if second == 4 { self.proposer.needsEntry = true }
            let due = GlobalTime(milliseconds: 12_000)
            guard let proposal = self.proposer.tick(due: due, now: .seconds(second), date: 0) else { continue }
            proposed.append(second)
            _ = self.proposer.applied(proposal.tag)
        }
        #expect(proposed == [0, 4, 12])
    }

    @Test("reads get an entry only in a new term, or when one is due")
    mutating func reads() throws {
        self.setLeader(1, term: 2, now: .zero)
        self.proposer.chooseFormats(inUse: .newest, readable: [])
        let read = SubmissionBatch(submissions: [Submission(operation: nil, deadline: .seconds(60)) { _ in }])
        for (second, needsEntry) in [(0, true), (1, false), (2, true)] {
            let proposal = self.proposer.propose(
                read,
                due: GlobalTime(milliseconds: 2_000),
                now: .seconds(second),
                date: 0
            )
            #expect((proposal?.batch != nil) == needsEntry)
            _ = self.proposer.applied(try #require(proposal).tag)
        }
    }

    @Test("a follower that has lost time asks for an entry each second, until it gets one")
    mutating func requests() {
        self.setLeader(2, term: 2, now: .zero)
        // The entries that a controller applies after its start may be old.
        self.proposer.follow(GlobalTime(milliseconds: 1_000), now: .zero)
        let asksOldRelease = self.proposer.beginEntryRequest(formats: .of(logEntry: 10), now: .zero)
        #expect(!asksOldRelease)
        var requests: [Int] = []
        for time in [0, 500, 1_000, 1_500, 3_000, 9_000, 9_500] {
            self.proposer.readClock(now: .milliseconds(time))
            if time == 1_500 { self.proposer.follow(GlobalTime(milliseconds: 9_000), now: .milliseconds(time)) }
            if self.proposer.beginEntryRequest(formats: .newest, now: .milliseconds(time)) { requests.append(time) }
        }
        #expect(requests == [0, 1_000, 9_000])
    }

    @Test("queued operations wait without a leader, and are rejected when another controller leads")
    mutating func follower() {
        self.setLeader(nil, term: 2, now: .zero)
        #expect(self.proposer.rejection == nil && self.proposer.nextProposal(queued: 1) == nil)
        self.setLeader(2, term: 2, now: .zero)
        #expect(self.proposer.rejection == Rejection(.notLeader, leader: Leader(id: 2, address: "host-2:1")))
    }

    @Test("a leader proposes no empty entry while another one is in flight, and nothing while it stops")
    mutating func ticks() throws {
        self.setLeader(1, term: 2, now: .zero)
        let first = self.proposer.tick(due: .zero, now: .seconds(1), date: 0)
        let second = self.proposer.tick(due: .zero, now: .seconds(2), date: 0)
        #expect(second == nil)
        _ = self.proposer.applied(try #require(first).tag)
        self.proposer.isDraining = true
        let third = self.proposer.tick(due: .zero, now: .seconds(3), date: 0)
        #expect(third == nil && self.proposer.nextProposal(queued: 1) == nil)
    }

    @Test("new formats begin when all members are connected and can read them, and then stay")
    mutating func formats() throws {
        self.setLeader(1, term: 2, now: .zero)
        let rounds: [([FormatSet?], FormatSet)] = [
            ([.newest, .newest, .oldest], .oldest), ([.newest, .newest, nil], .oldest),
            ([.newest, .newest, .newest], .newest), ([.newest, nil, nil], .newest),
        ]
        for (readable, expected) in rounds {
            self.proposer.chooseFormats(inUse: .oldest, readable: readable)
            let proposal = self.proposer.tick(due: .zero, now: .zero, date: 0)
            #expect(proposal?.batch?.version == expected.logEntry)
            _ = self.proposer.applied(try #require(proposal).tag)
        }
        // The entry that switches can be lost with the leadership, so a later term begins with the state's formats.
        self.setLeader(1, term: 3, now: .zero)
        for inUse in [FormatSet.oldest, .newest] {
            self.proposer.chooseFormats(inUse: inUse, readable: [.newest, nil, nil])
            #expect(self.proposer.formats == inUse)
        }
    }

    @Test("guarantee 2: a jump of the leader's clock does not advance global time, and is never made up for")
    mutating func jump() throws {
        self.setLeader(1, term: 2, now: .seconds(10))
        for (now, expected) in [(12_000, 2_000), (14_001, 2_000), (15_001, 3_000), (99_000, 3_000), (99_500, 3_500)] {
            let proposal = self.proposer.tick(due: .zero, now: .milliseconds(now), date: 0)
            #expect(proposal?.batch?.clock.milliseconds == UInt64(expected))
            _ = self.proposer.applied(try #require(proposal).tag)
        }
    }

    @Test("global time keeps running while a slow disk delays an entry")
    mutating func slowEntry() throws {
        self.setLeader(1, term: 2, now: .zero)
        let first = self.proposer.tick(due: .zero, now: .zero, date: 0)
        for second in 1...9 { self.proposer.readClock(now: .seconds(second)) }
        _ = self.proposer.applied(try #require(first).tag)
        let next = self.proposer.tick(due: .zero, now: .seconds(10), date: 0)
        #expect(next?.batch?.clock.milliseconds == 10_000)
    }
}
