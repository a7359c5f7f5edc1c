// How a leader adds and removes controllers, one at a time. See chapter 4 of Ongaro, "Consensus: Bridging Theory and
// Practice", 2014.

/// A change of the cluster's members.
package struct MemberChange: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// Adds a controller with the next unused id. The leader makes the new controller a voter once that controller
        /// has received the log.
        case add(address: String, peerAddress: String)
        /// Removes a controller. The operator must confirm the removal (`isConfirmed`) if the controller is reachable
        /// and only two voters would remain. A cluster with two voters stops if either of them fails.
        case remove(ServerID, isConfirmed: Bool)
    }

    package var kind: Kind
    /// The addresses at which the cluster's original controllers accept connections from each other. The initial
    /// configuration lacks these addresses, so the first change of the members adds them.
    package var peerAddresses: [ServerID: String]

    package init(_ kind: Kind, peerAddresses: [ServerID: String] = [:]) {
        self.kind = kind
        self.peerAddresses = peerAddresses
    }
}

/// Why a change of the members has failed.
package enum MemberChangeFailure: Error, Hashable, Sendable {
    case notLeader
    /// The leader cannot begin a change at the moment, for example because an earlier one is not committed yet.
    case busy
    /// The controller to remove is the leader. It must transfer its leadership first.
    case removesLeader
    /// The change is not valid or not safe. The text contains the reason and a remedy.
    case refused(String)
    /// The node has lost its leadership. The change may still be committed.
    case unknown
}

extension Node {
    /// The largest number of members, including those that are not voters yet.
    package static var maximumMembers: Int { 7 }

    mutating func changeMembers(_ change: MemberChange, tag: UInt64, now: Milliseconds) {
        do throws(MemberChangeFailure) {
            guard self.core.role == .leader else { throw .notLeader }
            guard self.prepareChange(now: now) else { throw .busy }
            guard self.submit(try self.configuration(after: change, now: now), now: now) else { throw .busy }
            self.pendingChange = (self.log.lastIndex, tag)
        } catch {
            self.actions.append(.changeEnded(tag: tag, error))
        }
    }

    private func configuration(after change: MemberChange, now: Milliseconds) throws(MemberChangeFailure)
        -> ClusterConfiguration
    {
        var new = self.configuration
        if new.lastID == 0 {
            new.lastID = new.servers.map(\.id.rawValue).max() ?? 0
            for (index, server) in new.servers.enumerated() {
                new.servers[index].peerAddress = change.peerAddresses[server.id] ?? ""
            }
        }
        switch change.kind {
        case .add(let address, let peerAddress):
            guard new.servers.count < Self.maximumMembers else {
                throw .refused("the cluster has \(Self.maximumMembers) controllers: remove one first")
            }
            let addresses = Set([address, peerAddress]).subtracting([""])
            if let other = new.servers.first(where: { !addresses.isDisjoint(with: [$0.address, $0.peerAddress]) }) {
                throw .refused(
                    "controller \(other.id) already has this address: remove it first, or choose another address"
                )
            }
            new.lastID += 1
            new.servers.append(
                Server(id: ServerID(new.lastID), address: address, peerAddress: peerAddress, isVoter: false)
            )
        case .remove(let id, let isConfirmed):
            guard let server = new[id] else {
                throw .refused("there is no controller \(id): 'holdfast status' shows all")
            }
            new.servers.removeAll { $0.id == id }
            if server.isVoter { try self.checkRemoval(of: id, leaving: new.voters, isConfirmed: isConfirmed, now: now) }
        }
        guard (try? ClusterConfiguration(decoding: new.encoded())) != nil else {
            throw .refused("the address is not valid, or there are no more ids")
        }
        return new
    }

    private func checkRemoval(of id: ServerID, leaving voters: [Server], isConfirmed: Bool, now: Milliseconds)
        throws(MemberChangeFailure)
    {
        // Keep at least two voters. With libraft, a cluster that shrinks to one voter can be left without a leader.
        guard voters.count >= 2 else {
            throw .refused("a cluster cannot go back to one controller: add another one first, or restore a backup")
        }
        guard voters.count(where: { self.isUpToDate($0.id, now: now) }) > voters.count / 2 else {
            throw .refused(
                "too few of the remaining controllers are up to date, so they would have no majority: start them first"
            )
        }
        guard isConfirmed || voters.count > 2 || !self.isReachable(id, now: now) else {
            throw .refused(
                "with only two controllers, the cluster stops if either fails: add another one first, or use --force"
            )
        }
        guard id != self.server.id else { throw .removesLeader }
    }

    /// Makes a new controller a voter, if there is one that has nearly the whole log.
    ///
    /// A cluster with a single voter waits until two such controllers are ready. With two voters in total, the cluster
    /// would stop if either of them failed.
    mutating func promoteStandby(now: Milliseconds) {
        guard self.leadership != nil, self.configuration.servers.contains(where: { !$0.isVoter }) else { return }
        var new = self.configuration
        let ready = new.servers.indices.filter {
            !new.servers[$0].isVoter && self.isUpToDate(new.servers[$0].id, now: now)
        }
        guard ready.count >= (new.voters.count == 1 ? 2 : 1), self.prepareChange(now: now) else { return }
        // Of the new controllers that are ready, choose the one that has sent a message most recently, because it is
        // the least likely to have failed. A controller still counts as ready for a moment after it has failed. If such
        // a controller became the second voter, the cluster would have no majority.
        func lastContact(_ index: Int) -> Milliseconds { self.contacts[new.servers[index].id] ?? 0 }
        guard let chosen = ready.max(by: { lastContact($0) < lastContact($1) }) else { return }
        new.servers[chosen].isVoter = true
        _ = self.submit(new, now: now)
    }

    /// Returns whether this leader can append a configuration now. A leader must first have committed an entry of its
    /// own term. If its log has no such entry, this method appends an empty one and returns false.
    private mutating func prepareChange(now: Milliseconds) -> Bool {
        guard !self.isDraining, self.leadershipTransfer == nil,
            self.core.configurations.newest.index <= self.appliedIndex
        else {
            return false
        }
        guard self.core.isOn(.changeInOwnTerm), self.log.term(at: self.core.commitIndex) != self.core.term else {
            return true
        }
        self.core.workaroundCounts.count(.changeInOwnTerm)
        if self.log.term(at: self.log.lastIndex) != self.core.term {
            self.step(.submit([Entry(term: self.core.term, kind: .barrier, payload: [])]), now: now)
        }
        return false
    }

    private mutating func submit(_ configuration: ClusterConfiguration, now: Milliseconds) -> Bool {
        let last = self.log.lastIndex
        self.step(
            .submit([Entry(term: self.core.term, kind: .configuration, payload: configuration.encoded())]),
            now: now
        )
        return self.log.lastIndex > last
    }

    /// Whether `server` is this leader, or is reachable and has stored nearly the whole log, including the newest
    /// configuration.
    private func isUpToDate(_ server: ServerID, now: Milliseconds) -> Bool {
        let needed = max(self.core.configurations.newest.index, self.core.commitIndex - min(self.core.commitIndex, 64))
        return server == self.server.id
            || self.isReachable(server, now: now) && self.matchIndex(of: server) ?? 0 >= needed
    }

    /// Whether `server` is this node, or has sent a message within the last election timeout.
    package func isReachable(_ server: ServerID, now: Milliseconds) -> Bool {
        server == self.server.id || self.contacts[server].map { $0 + self.electionTimeout > now } ?? false
    }

    /// If `append` begins with a new configuration, returns a heartbeat that tells libraft that the previous
    /// configuration is committed. Pass it to libraft before `append`. This is safe, because a leader appends a
    /// configuration only after the previous one is committed. See `LibraftWorkarounds.settlePrevious`.
    mutating func heartbeatThatSettlesChange(before append: AppendEntries) -> AppendEntries? {
        guard append.entries.first?.kind == .configuration, self.core.isOn(.settlePrevious) else { return nil }
        let previous = self.core.configurations.item(at: append.previousIndex).index
        guard previous > self.appliedIndex, previous <= append.previousIndex else { return nil }
        self.core.workaroundCounts.count(.settlePrevious)
        var heartbeat = append
        heartbeat.fill(with: [])
        heartbeat.leaderCommit = max(append.leaderCommit, previous)
        return heartbeat
    }
}
