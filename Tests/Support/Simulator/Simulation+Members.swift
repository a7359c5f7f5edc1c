import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// A simulated operator, who adds and removes controllers while the other faults happen. The operator also takes
/// backups, and restores old copies of disks.
extension Simulation {
    /// Returns the index of a random member.
    func randomMember() -> Int { Int(self.random.choose(self.members.servers).id.rawValue) - 1 }

    func changeMembers() throws(Violation) {
        self.queue.schedule(.changeMembers, at: self.now + self.random.pick(20...600))
        let hasFaults = self.now < self.healAt
        if hasFaults, self.random.chance(permille: 400) { try self.loseDisk() }
        let copied = self.controllers[self.randomMember()]
        copied.diskCopy = (copied.disk.durable, copied.startCount)
        if hasFaults, self.random.chance(permille: 50) {
            try self.checkBackup(of: self.controllers[self.randomMember()])
        }
        // An old leader may not have noticed the new one yet. Send the request to any controller that considers itself
        // the leader.
        let leaders = self.controllers.filter { $0.node?.status.role == .leader }
        guard !leaders.isEmpty else { return }
        let kind: MemberChange.Kind
        if let lost = self.members.servers.first(where: self.isGone) {
            kind = .remove(lost.id, isConfirmed: true)
        } else if !hasFaults {
            return
        } else if self.random.below(8) >= self.members.servers.count {
            kind = .add(address: "host-\(self.now):17070", peerAddress: "")
        } else {
            kind = .remove(self.random.choose(self.members.servers).id, isConfirmed: true)
        }
        let leader = self.random.choose(leaders)
        try self.drive(leader, .changeMembers(MemberChange(kind), tag: self.now))
    }

    private func isGone(_ server: Server) -> Bool { self.controllers[Int(server.id.rawValue) - 1].isGone }

    /// Destroys the disk of a member or replaces it with an old copy, unless the cluster could lose its majority for
    /// ever.
    private func loseDisk() throws(Violation) {
        let running = self.controllers.filter { !$0.isGone && self.members[$0.server.id] != nil }
        // Do nothing while the members are changing, because some controllers then need a majority of the old members,
        // and others a majority of the new members.
        guard self.members.voters.count >= 3, running.count == self.members.servers.count,
            running.allSatisfy({ $0.node?.configuration == self.members })
        else { return }
        let controller = self.random.choose(running)
        try self.crash(controller)
        if self.random.chance(permille: 300) { return self.damageLog(of: controller) }
        self.report.totals[.lostDisks] += 1
        // Restore the old copy of the disk only if the copy is still up to date. Otherwise treat the disk as lost. An
        // outdated copy is useless here for one of two reasons. If the controller has restarted or acknowledged a
        // committed entry since the copy was made, the other controllers would reject the copy. If the copy lacks only
        // a vote or an uncommitted entry, Holdfast's guarantees do not cover restoring it.
        let disk = controller.disk.durable
        guard let (copy, startCount) = controller.diskCopy, startCount == controller.startCount,
            !self.isOutdated(copy, of: controller), (copy.term, copy.votedFor) == (disk.term, disk.votedFor),
            (copy.lastIndex, copy.entries.last?.term) == (disk.lastIndex, disk.entries.last?.term)
        else { return controller.isGone = true }
        self.report.totals[.acceptedCopies] += 1
        controller.disk = SimulatedDisk(copy)
    }

    /// Removes the last entries from the disk of a crashed controller. The log store detects this, so the controller
    /// never starts again, and the operator replaces it.
    private func damageLog(of controller: SimulatedController) {
        var damaged = controller.disk.durable
        let lost = self.random.below(damaged.entries.count + 1)
        damaged.entries.removeLast(lost)
        controller.disk = SimulatedDisk(damaged)
        controller.isGone = lost > 0 && self.options.sabotage != .ignoreDamage
        self.report.totals[.damagedLogs] += 1
    }

    /// Whether any controller has recorded that `controller` acknowledged a committed entry that `disk` lacks.
    func isOutdated(_ disk: DurableState, of controller: SimulatedController) -> Bool {
        let last = max(disk.lastIndex, disk.snapshot?.index ?? 0)
        return self.controllers.contains { $0.acknowledged[controller.server.id] ?? 0 > last }
    }

    /// Applies a change of the members. Starts the controllers that were added. Switches off half of the removed
    /// controllers, and leaves the rest running, so that their messages can disturb the cluster.
    func followMembers(_ controller: SimulatedController) throws(Violation) {
        guard let index = controller.node?.status.appliedIndex, index > self.membersIndex,
            let members = controller.node?.appliedConfiguration
        else { return }
        self.membersIndex = index
        guard members != self.members else { return }
        self.report.totals[.memberChanges] += 1
        let old = exchange(&self.members, with: members)
        for server in old.servers where members[server.id] == nil && self.random.chance(permille: 500) {
            let removed = self.controllers[Int(server.id.rawValue) - 1]
            removed.isGone = true
            self.queue.schedule(.stop(removed.index, startCount: removed.startCount), at: self.now)
        }
        for server in members.servers where server.id.rawValue > self.controllers.count {
            let new = SimulatedController(
                index: self.controllers.count,
                server: server,
                clock: SimulatedClock(random: &self.random),
                disk: SimulatedDisk(.empty)
            )
            self.controllers.append(new)
            self.faults.addController()
            self.queue.schedule(.restart(new.index, startCount: 0), at: self.now + self.random.pick(1...1_000))
        }
    }

    /// Restores a backup of a controller's state, and checks the result. Each lease must keep its holder, but get a new
    /// fencing token.
    private func checkBackup(of controller: SimulatedController) throws(Violation) {
        guard let data = controller.node?.machine.encodedSnapshot(), let backup = try? LeaseState(decoding: data) else {
            return
        }
        self.report.totals[.backups] += 1
        let last = FencingToken(backup.lastToken.rawValue + self.random.pick(0...1_000))
        let restored = backup.restored(Founding(date: 0, tokensAbove: last.rawValue, salt: 0), backupDate: 0)
        for (key, lease) in backup.allLeases where key.namespace != LeaseNamespace.session {
            guard let new = restored.lease(key), new.holder == lease.holder, new.token > last,
                new.remainingMilliseconds >= lease.remainingMilliseconds
            else { throw Violation("the lease \(key.name) differs after a restore") }
        }
        guard (try? LeaseState(decoding: restored.encodedSnapshot()))?.digest == restored.digest else {
            throw Violation("a restored state cannot be stored")
        }
    }
}
