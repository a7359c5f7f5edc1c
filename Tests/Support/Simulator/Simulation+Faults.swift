import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// The faults that the simulation causes at the moment. The faults of each disk are in `SimulatedController`.
struct FaultProfile {
    /// The probability that a Raft message is lost, in thousandths. Operations and replies are lost half as often.
    var loss = 0
    /// The probability that a Raft message is delivered twice, in thousandths.
    var duplication = 0
    /// The longest delay of a message in milliseconds. Each message has a random delay, so a later message can arrive
    /// first.
    var delay: UInt64 = 5
    /// `blocked[from][to]` is true if all Raft messages from controller `from` to controller `to` are lost.
    var blocked: [[Bool]]
    /// The probability of a crash while the term and the vote are written, in thousandths.
    var voteCrashes = 0
    /// Leaders use at least this value for `LeaseBatch.durationPercent`. If it is above 100, leases are extended for
    /// longer than requested, as during a real overload.
    var durationPercent = 100
    /// The maximum number of different leases that the clients claim.
    var wantedLeases = Int.max

    init(controllers: Int) {
        self.blocked = Array(repeating: Array(repeating: false, count: controllers), count: controllers)
    }

    mutating func addController() {
        for from in self.blocked.indices { self.blocked[from].append(false) }
        self.blocked.append(Array(repeating: false, count: self.blocked.count + 1))
    }

    /// Divides the controllers into two groups, and blocks all messages between the groups. `group` is true for the
    /// controllers of the first group.
    mutating func divide(_ group: [Bool]) {
        for from in group.indices { for to in group.indices { self.blocked[from][to] = group[from] != group[to] } }
    }
}

/// Extra delays, in milliseconds, that affect all controllers and last longer than other faults.
package struct Slowness: Sendable {
    /// Added to each write to a disk.
    var write: UInt64
    /// Added to each Raft message.
    var link: UInt64

    package init(write: UInt64 = 0, link: UInt64 = 0) { (self.write, self.link) = (write, link) }

    /// The shortest time from a proposal to its commit.
    var commitTime: UInt64 { self.write + 2 * self.link }
}

extension Simulation {
    /// Chooses new faults at random, and sometimes crashes controllers or transfers leadership.
    func changeFaults() throws(Violation) {
        guard self.now < self.healAt else { return }
        self.faults = FaultProfile(controllers: self.controllers.count)
        if self.random.chance(permille: 400) { self.faults.wantedLeases = 1 + self.random.below(2) }
        if !self.random.chance(permille: 250) {
            self.chooseNetworkFaults()
            self.chooseDiskFaults()
            if self.random.chance(permille: 300) { self.faults.voteCrashes = 150 }
            if self.random.chance(permille: 300) {
                self.faults.durationPercent = self.random.choose([100, 150, 400])
            }
        }
        self.chooseLastingFaults()
        if self.random.chance(permille: 100) {
            let controller = self.random.choose(self.controllers + [self.leader].compactMap { $0 })
            controller.clockJumps += self.random.pick(2_001...60_000)
            self.report.totals[.clockJumps] += 1
        }
        if self.options.seed % 3 == 1, self.now >= self.silentUntil, self.random.chance(permille: 150) {
            self.silentUntil = min(self.now + self.random.pick(3_000...40_000), self.quietAt - 2_500)
        }
        try self.chooseCrashes()
        try self.chooseTransfer()
        self.queue.schedule(.changeFaults, at: self.now + self.random.pick(200...2500))
    }

    private func chooseNetworkFaults() {
        if self.random.chance(permille: 600) {
            self.faults.loss = self.random.below(301)
            self.faults.delay = self.random.choose([5, 5, 20, 80, 300, 3000])
        }
        if self.random.chance(permille: 500) { self.faults.duplication = self.random.below(201) }
        let count = self.controllers.count
        guard count > 1, self.random.chance(permille: 600) else { return }
        self.report.totals[.partitions] += 1
        let leader = self.leader?.index ?? self.random.below(count)
        switch self.random.below(5) {
        case 0: self.faults.divide((0..<count).map { _ in self.random.chance(permille: 500) })
        case 1: self.faults.divide((0..<count).map { $0 == leader })
        case 2: for peer in 0..<count where peer != leader { self.faults.blocked[leader][peer] = true }
        case 3: for peer in 0..<count where peer != leader { self.faults.blocked[peer][leader] = true }
        default:
            for from in 0..<count {
                for to in 0..<count where from != to {
                    self.faults.blocked[from][to] = self.random.chance(permille: 350)
                }
            }
        }
    }

    private func chooseDiskFaults() {
        for controller in self.controllers {
            controller.diskLatency = self.random.choose([1, 2, 5, 20, 100, 600])
            controller.diskFailure = self.random.chance(permille: 100) ? 30 : 0
        }
    }

    private func chooseLastingFaults() {
        switch self.random.below(100) {
        case 0..<4:
            self.report.totals[.slowPeriods] += 1
            self.slowness = self.random.choose([Slowness(write: 400), Slowness(write: 1_000), Slowness(link: 300)])
        case 4..<20: self.slowness = Slowness()
        case 20..<28:
            self.report.totals[.hungDisks] += 1
            let controller = self.random.choose(self.controllers + [self.leader].compactMap { $0 })
            controller.hungUntil = min(self.now + self.random.pick(1_000...20_000), self.healAt)
        case 28..<36:
            self.report.totals[.pauses] += 1
            let controller = self.random.choose(self.controllers + [self.leader].compactMap { $0 })
            controller.pausedUntil = min(self.now + self.random.pick(100...6_000), self.healAt)
        default: break
        }
    }

    private func chooseCrashes() throws(Violation) {
        switch self.random.below(100) {
        case 0..<5: for controller in self.controllers { try self.crash(controller) }
        case 5..<15: if let leader = self.leader { try self.crash(leader) }
        case 15..<35: try self.crash(self.controllers[self.random.below(self.controllers.count)])
        default: break
        }
    }

    private func chooseTransfer() throws(Violation) {
        guard let leader = self.leader else { return }
        switch self.random.below(100) {
        case 0..<15:
            let target = self.random.choose(self.members.servers).id
            let isLeader = target == leader.server.id
            try self.drive(leader, .transferLeadership(to: isLeader ? nil : target))
        case 15..<22:
            leader.proposer.isDraining = true
            self.queue.schedule(.stop(leader.index, startCount: leader.startCount), at: self.now + 4000)
            try self.drive(leader, .drain)
        default: break
        }
    }

    /// Ends all faults.
    func heal() {
        self.slowness = Slowness()
        // In a silent cluster, let a follower lose time after the last election.
        if self.silentUntil > self.now + 6_000 {
            let follower = self.controllers[self.randomMember()]
            self.queue.schedule(.jump(follower.index), at: self.now + 4_000)
        }
        self.faults = FaultProfile(controllers: self.controllers.count)
        for controller in self.controllers {
            controller.diskLatency = 2
            controller.diskFailure = 0
        }
    }

    /// The leader of the newest term, if there is one.
    var leader: SimulatedController? {
        var best: (controller: SimulatedController, term: Term)?
        for controller in self.controllers {
            guard let status = controller.node?.status, status.role == .leader, status.term > best?.term ?? 0 else {
                continue
            }
            best = (controller, status.term)
        }
        return best?.controller
    }

    /// Throws unless the cluster has recovered from all faults at the end of the run. For example, there must be a
    /// leader, and all controllers must have applied the same entries.
    func checkConvergence() throws(Violation) {
        guard let leader = self.leader, let status = leader.node?.status, status.isServing else {
            throw Violation("no leader serves \(self.endAt - self.healAt) ms after the last fault")
        }
        let digest = leader.node?.machine.state.digest
        for controller in self.controllers where self.members[controller.server.id] != nil {
            guard let other = controller.node?.status else { throw Violation("\(controller.server.id) is still down") }
            guard other.appliedIndex == leader.node?.log.lastIndex, other.commitIndex == other.appliedIndex else {
                throw Violation(
                    "\(controller.server.id) applied \(other.appliedIndex) of \(leader.node?.log.lastIndex ?? 0) "
                        + "\(self.endAt - self.healAt) ms after the last fault"
                )
            }
            guard controller.node?.machine.state.digest == digest else {
                throw Violation("\(controller.server.id) has another state than the leader")
            }
            try self.checkLog(controller)
        }
        guard self.members.voters == self.members.servers || self.members.servers.count == 2 else {
            throw Violation("a new controller has not become a voter")
        }
        try self.leases.compare(leader.node?.machine.state.allLeases ?? [])
        guard self.appliedAfterHeal > 0 else { throw Violation("no operation was applied after the last fault") }
    }

    /// Throws if the log contains an operation that was reported to a client as not applied.
    ///
    /// There is one exception. If the lease state itself has returned this outcome, copies of the operation can still
    /// be in a log, because the state ignores them.
    private func checkLog(_ controller: SimulatedController) throws(Violation) {
        guard let log = controller.node?.log, log.firstIndex <= log.lastIndex else { return }
        for index in log.firstIndex...log.lastIndex {
            guard let entry = log.entry(at: index), let batch = try? LeaseBatch(decoding: entry.payload) else {
                continue
            }
            for id in batch.operations.map(\.id)
            where self.leases.neverApplied.contains(id) && !self.leases.neverAppliedByState.contains(id) {
                throw Violation(
                    "guarantee 3: operation \(id.low) was reported as not applied and is in a log at \(index)"
                )
            }
        }
    }
}
