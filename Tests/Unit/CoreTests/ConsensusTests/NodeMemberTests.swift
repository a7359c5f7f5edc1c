import HoldfastConsensus
import HoldfastSimulator
import Testing

extension NodeTestCluster {
    /// Asks a node to change the members of the cluster, and asks once more if the node is busy. Returns why the change
    /// has failed, or `nil` after a success.
    @discardableResult
    fileprivate func change(_ kind: MemberChange.Kind, on id: Int) -> MemberChangeFailure? {
        var failure: MemberChangeFailure?
        for _ in 1...2 {
            self.controllers[id - 1].actions = []
            self.handle(id, .changeMembers(MemberChange(kind), tag: 1))
            self.advance(100)
            failure = .unknown
            for case .changeEnded(_, let result) in self.controllers[id - 1].actions { failure = result }
            if failure != .busy { break }
        }
        return failure
    }

    fileprivate func voters(on id: Int) -> [UInt64] {
        self.controllers[id - 1].node.appliedConfiguration.voters.map(\.id.rawValue)
    }
}

extension MemberChangeFailure? {
    fileprivate var reason: String { if case .refused(let reason) = self { reason } else { "" } }
}

@Suite struct NodeMemberTests {
    private func add(_ id: Int) -> MemberChange.Kind { .add(address: "new-\(id):1", peerAddress: "") }
    private func remove(_ id: Int, isConfirmed: Bool = false) -> MemberChange.Kind {
        .remove(ServerID(UInt64(id)), isConfirmed: isConfirmed)
    }
    private func without(_ workaround: LibraftWorkarounds, if isOff: Bool) -> (inout NodeOptions) -> Void {
        { if isOff { $0.core.workarounds.remove(workaround) } }
    }

    @Test(
        "a new controller becomes a voter only when it has the log, even if the cluster began with a snapshot",
        arguments: [nil, [42]] as [[UInt8]?]
    )
    func joining(state: [UInt8]?) throws {
        let cluster = try NodeTestCluster(
            3,
            start: .bootstrap(NodeTestCluster.configuration(of: 3), machineState: state)
        )
        let leader = cluster.elect()
        cluster.handle(leader, .propose([7], tag: 9))
        #expect(cluster.change(self.add(4), on: leader) == nil)
        cluster.advance(2_000)
        #expect(cluster.voters(on: leader) == [1, 2, 3])
        try cluster.start(4)
        cluster.advance(2_000)
        #expect(cluster.voters(on: 4) == [1, 2, 3, 4] && cluster.controllers[3].node.machine.commands == [[7]])
    }

    @Test("a single controller stays the only voter until two more are running")
    func growing() throws {
        let cluster = try NodeTestCluster(1)
        _ = cluster.elect()
        for (id, voters) in [(2, [1]), (3, [1, 2, 3])] as [(Int, [UInt64])] {
            #expect(cluster.change(self.add(id), on: 1) == nil)
            try cluster.start(id)
            cluster.advance(1_000)
            #expect(cluster.voters(on: 1) == voters)
        }
    }

    @Test("a standby that has just failed does not become the second voter")
    func growingWithFailure() throws {
        let cluster = try NodeTestCluster(1)
        _ = cluster.elect()
        for id in 2...3 { #expect(cluster.change(self.add(id), on: 1) == nil) }
        try cluster.start(2)
        cluster.advance(1_000)
        cluster.isCut = { $0 == 2 || $1 == 2 }
        try cluster.start(3)
        cluster.advance(5_000)
        #expect(cluster.controllers[0].node.status.isServing && cluster.voters(on: 1).contains(3))
    }

    @Test("removals that could lose the majority are refused, and the id of a removed controller is not used again")
    func removing() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1)
        #expect(cluster.change(self.remove(third), on: second) == .notLeader)
        #expect(cluster.change(self.remove(9), on: leader).reason.contains("there is no controller"))
        #expect(cluster.change(self.remove(leader, isConfirmed: true), on: leader) == .removesLeader)
        #expect(cluster.change(self.remove(third), on: leader).reason.contains("--force"))
        cluster.isCut = { $0 == third || $1 == third }
        cluster.advance(1_000)
        #expect(cluster.change(self.remove(second, isConfirmed: true), on: leader).reason.contains("no majority"))
        #expect(cluster.change(self.remove(third), on: leader) == nil)
        #expect(cluster.change(self.remove(second, isConfirmed: true), on: leader).reason.contains("back to one"))
        #expect(cluster.change(self.add(4), on: leader) == nil)
        #expect(cluster.controllers[leader - 1].node.configuration.servers.last?.id == ServerID(4))
    }

    @Test("a controller that answers but cannot store entries does not count for the majority after a removal")
    func removingWithHungDisk() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        cluster.controllers[leader % 3].isDiskWorking = false
        for tag in 1...100 as ClosedRange<UInt64> { cluster.handle(leader, .propose([1], tag: tag)) }
        cluster.advance(100)
        #expect(
            cluster.change(self.remove((leader + 1) % 3 + 1, isConfirmed: true), on: leader).reason.contains(
                "no majority"
            )
        )
    }

    @Test("a cluster has at most seven controllers, each with its own valid address")
    func limits() throws {
        let cluster = try NodeTestCluster(1)
        _ = cluster.elect()
        #expect(
            cluster.change(.add(address: "a:1", peerAddress: "10.0.0.1:17070"), on: 1).reason.contains("already has")
        )
        #expect(
            cluster.change(.add(address: String(repeating: "a", count: 256), peerAddress: ""), on: 1).reason.contains(
                "not valid"
            )
        )
        for id in 2...7 { #expect(cluster.change(self.add(id), on: 1) == nil) }
        #expect(cluster.change(self.add(8), on: 1).reason.contains("remove one first"))
    }

    @Test("a follower that has lost acknowledged entries is reported, and catches up")
    func lostEntries() throws {
        let cluster = try NodeTestCluster(3)
        let leader = cluster.elect()
        let follower = leader % 3 + 1
        let copy = cluster.controllers[follower - 1].disk.durable
        cluster.handle(leader, .propose([7], tag: 1))
        cluster.advance(200)
        try cluster.start(follower, from: copy)
        cluster.advance(5_000)
        #expect(
            cluster.controllers[leader - 1].actions.contains { if case .peerLostEntries = $0 { true } else { false } }
        )
        #expect(cluster.controllers[follower - 1].node.machine.commands == [[7]])
    }

    // MARK: Workarounds

    private func members(_ ids: [UInt64], standby: UInt64 = 0) -> Entry {
        let servers = ids.map { Server(id: ServerID($0), address: "10.0.0.\($0):17070", isVoter: $0 != standby) }
        return Entry(
            term: 2,
            kind: .configuration,
            payload: ClusterConfiguration(servers: servers, lastID: 5).encoded()
        )
    }

    private func append(_ entry: Entry, after index: LogIndex) -> NodeEvent {
        var message = AppendEntries(
            term: entry.term,
            previousIndex: index,
            previousTerm: min(index, 2),
            leaderCommit: 1
        )
        message.fill(with: [entry])
        return .received(.appendEntries(message), from: ServerID(1))
    }

    @Test("`changeFirst`: a configuration is the first entry of its message", arguments: [false, true])
    func changeFirst(isOff: Bool) throws {
        let cluster = try NodeTestCluster(3, options: self.without(.changeFirst, if: isOff))
        let leader = cluster.elect()
        #expect(cluster.change(self.add(4), on: leader) == nil)
        try cluster.start(4)
        cluster.advance(1_000)
        let isInside = cluster.sent.contains {
            guard case .appendEntries(let append) = $0.message else { return false }
            return append.entries.dropFirst().contains { $0.kind == .configuration }
        }
        #expect(isInside == isOff)
    }

    @Test("`settlePrevious`: when a change is replaced, the one before it still applies", arguments: [false, true])
    func settlePrevious(isOff: Bool) throws {
        let cluster = try NodeTestCluster(5, options: self.without(.settlePrevious, if: isOff))
        cluster.isCut = { _, _ in true }
        cluster.handle(3, self.append(self.members([1, 2, 3, 4]), after: 1))
        cluster.handle(3, self.append(self.members([1, 2, 3]), after: 2))
        cluster.handle(3, self.append(Entry(term: 3, kind: .barrier, payload: []), after: 2))
        cluster.advance(2_000)
        var asked: Set<UInt64> = []
        for case (3, let peer, .requestVote) in cluster.sent { asked.insert(peer) }
        #expect(asked == (isOff ? [1, 2, 4, 5] : [1, 2, 4]))
    }

    @Test(
        "`changeInOwnTerm`: a new leader commits another entry before it changes the members",
        arguments: [false, true]
    )
    func changeInOwnTerm(isOff: Bool) throws {
        let cluster = try NodeTestCluster(3, options: self.without(.changeInOwnTerm, if: isOff))
        let leader = cluster.elect()
        #expect(cluster.change(self.add(4), on: leader) == nil)
        let kinds = cluster.controllers[leader - 1].disk.durable.entries.dropFirst().map(\.kind)
        #expect(kinds == (isOff ? [.configuration] : [.barrier, .configuration]))
    }

    @Test("`standbyVotes`: a standby votes when its leader has been silent, but not before", arguments: [false, true])
    func standbyVotes(isOff: Bool) throws {
        let cluster = try NodeTestCluster(3, options: self.without(.standbyVotes, if: isOff))
        cluster.isCut = { _, _ in true }
        cluster.handle(3, self.append(self.members([1, 2, 3], standby: 3), after: 1))
        var votes: [Bool] = []
        for _ in 1...2 {
            cluster.sent = []
            cluster.handle(
                3,
                .received(
                    .requestVote(RequestVote(term: 3, candidate: ServerID(2), lastIndex: 3, lastTerm: 2)),
                    from: ServerID(2)
                )
            )
            for case (3, _, .requestVoteResult(let result)) in cluster.sent { votes.append(result.voteGranted) }
            cluster.advance(1_000)
        }
        #expect(votes == [false, !isOff] && cluster.controllers[2].node.status.role == .follower)
    }

    @Test("a standby that has forgotten its leader reports a finished write to nobody")
    func writeWithoutLeader() throws {
        let cluster = try NodeTestCluster(3)
        cluster.isCut = { _, _ in true }
        cluster.controllers[2].isDiskWorking = false
        cluster.handle(3, self.append(self.members([1, 2, 3], standby: 3), after: 1))
        cluster.advance(1_000)
        let request = RequestVote(term: 2, candidate: ServerID(2), lastIndex: 1, lastTerm: 1)
        cluster.handle(3, .received(.requestVote(request), from: ServerID(2)))
        cluster.controllers[2].isDiskWorking = true
        cluster.settle()
        #expect(cluster.controllers[2].node.status.leader == nil && cluster.sent.allSatisfy { $0.to != 0 })
    }

    @Test("a founder serves only when others vote too")
    func founder() throws {
        let cluster = try NodeTestCluster(1) { $0.servesAlone = false }
        cluster.advance(3_000)
        for id in 2...3 {
            let status = cluster.controllers[0].node.status
            #expect(status.role == .leader && !status.isServing)
            #expect(cluster.change(self.add(id), on: 1) == nil)
            try cluster.start(id)
            cluster.advance(3_000)
        }
        let status = cluster.controllers[0].node.status
        #expect(status.isServing && cluster.voters(on: 1) == [1, 2, 3])
    }
}
