import DequeModule
package import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// The disk of a simulated controller. Writes are queued until `sync` carries them out in order.
///
/// A crash can lose some or all of the queued writes. One write can also be *torn*: only its first few entries are
/// stored.
package struct SimulatedDisk: Sendable {
    /// The contents that survive every crash. They do not include the queued writes.
    package private(set) var durable: DurableState
    private var queue: Deque<(write: LogWrite, ticket: WriteTicket)> = []

    package init(_ state: DurableState) { self.durable = state }

    /// The number of queued writes.
    package var pendingCount: Int { self.queue.count }

    /// Stores the term and the vote immediately.
    package mutating func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) {
        self.durable.term = term
        self.durable.votedFor = votedFor
    }

    package mutating func queue(_ write: LogWrite, _ ticket: WriteTicket) { self.queue.append((write, ticket)) }

    /// Carries out the `count` oldest writes. Returns the number (ticket) of the last one, or nil if no writes were
    /// queued.
    package mutating func sync(_ count: Int) throws(Violation) -> WriteTicket? {
        var last: WriteTicket?
        for _ in 0..<min(count, self.queue.count) {
            let (write, ticket) = self.queue.removeFirst()
            try self.carryOut(write)
            last = ticket
        }
        return last
    }

    /// Simulates a crash: carries out the `kept` oldest writes and loses the others.
    ///
    /// If `tornEntries` is not 0 and the first lost write appends entries, this write is torn. Its first `tornEntries`
    /// entries are then stored, and the old entries that it would have replaced are removed. This is worse than a real
    /// crash, because a real `LogStore` never leaves such a state.
    package mutating func crash(keeping kept: Int, tornEntries: Int) throws(Violation) {
        _ = try self.sync(kept)
        if case .append(let index, let entries) = self.queue.first?.write, tornEntries > 0 {
            try self.carryOut(.append(at: index, entries: Array(entries.prefix(tornEntries))))
        }
        self.queue.removeAll()
    }

    private mutating func carryOut(_ write: LogWrite) throws(Violation) {
        let last = self.durable.lastIndex
        switch write {
        case .append(let index, let entries):
            guard index >= self.durable.firstIndex, index <= last + 1 else {
                throw Violation("entries at \(index) were written to a log of \(self.durable.firstIndex)...\(last)")
            }
            self.durable.entries.removeLast(Int(last + 1 - index))
            self.durable.entries.append(contentsOf: entries)
        case .install(let snapshot):
            self.durable.snapshot = snapshot
            self.durable.firstIndex = snapshot.index + 1
            self.durable.entries = []
        case .compact(let snapshot, let keepingFrom):
            guard snapshot.index <= last, keepingFrom <= snapshot.index + 1 else {
                throw Violation("a snapshot at \(snapshot.index) was written to a log that ends at \(last)")
            }
            self.durable.snapshot = snapshot
            guard keepingFrom > self.durable.firstIndex else { return }
            self.durable.entries.removeFirst(Int(keepingFrom - self.durable.firstIndex))
            self.durable.firstIndex = keepingFrom
        }
    }
}

// MARK: Disks in a simulation

extension Simulation {
    /// Stores the term and the vote. Returns false if the controller has crashed, for example after a failed write.
    func save(_ term: Term, _ vote: ServerID?, _ controller: SimulatedController) throws(Violation) -> Bool {
        let crashes = self.random.chance(permille: self.faults.voteCrashes)
        if crashes { self.report.totals[.tornVotes] += 1 }
        // A crash during the write leaves either the old term and vote or the new ones.
        if !crashes || self.random.chance(permille: 500) {
            try self.consensus.saved(term, vote, by: controller.server.id)
            controller.disk.saveTermAndVote(term, vote)
        }
        if crashes {
            try self.crash(controller)
        } else if self.random.chance(permille: controller.diskFailure) {
            try self.failDisk(controller)
        }
        guard controller.isUp else { return false }
        controller.savingUntil = self.endOfWrite(controller)
        self.queue.schedule(
            .node(controller.index, startCount: controller.startCount, .voteSaved),
            at: controller.savingUntil
        )
        return true
    }

    /// Returns a random time for the end of a write that is requested now.
    private func endOfWrite(_ controller: SimulatedController) -> UInt64 {
        max(self.now, controller.hungUntil, controller.savingUntil) + self.slowness.write
            + self.random.pick(0...controller.diskLatency)
    }

    func write(_ write: LogWrite, _ ticket: WriteTicket, _ controller: SimulatedController) throws(Violation) {
        switch write {
        case .append(let index, let entries):
            let previous = controller.node?.log.term(at: index - 1)
            try self.consensus.appended(entries, at: index, previousTerm: previous)
        case .install(let snapshot): try self.consensus.installs(snapshot, by: controller.server.id)
        case .compact: break
        }
        controller.disk.queue(write, ticket)
        if self.options.sabotage == .reportEarly {
            self.queue.schedule(
                .node(controller.index, startCount: controller.startCount, .written(ticket)),
                at: self.now
            )
        }
        self.startSync(controller)
    }

    /// Begins to carry out some of the queued writes, unless the disk is busy.
    private func startSync(_ controller: SimulatedController) {
        guard !controller.isDiskBusy, controller.disk.pendingCount > 0 else { return }
        controller.isDiskBusy = true
        let count = 1 + self.random.below(controller.disk.pendingCount)
        let done = self.endOfWrite(controller)
        self.queue.schedule(.diskDone(controller.index, startCount: controller.startCount, count: count), at: done)
    }

    func diskDone(_ controller: SimulatedController, count: Int) throws(Violation) {
        controller.isDiskBusy = false
        if self.random.chance(permille: controller.diskFailure) { return try self.failDisk(controller) }
        guard let ticket = try controller.disk.sync(count) else { return }
        self.startSync(controller)
        // Sometimes wait before reporting the write to the node, so that the controller can crash between the write and
        // the report.
        if self.random.chance(permille: 700) {
            try self.drive(controller, .written(ticket))
        } else {
            let reported = self.now + self.random.pick(0...controller.diskLatency)
            self.queue.schedule(
                .node(controller.index, startCount: controller.startCount, .written(ticket)),
                at: reported
            )
        }
    }

    private func failDisk(_ controller: SimulatedController) throws(Violation) {
        self.report.totals[.diskFailures] += 1
        controller.isFailing = true
        try self.drive(controller, .writeFailed("simulated fault"))
        guard !controller.isUp else { throw Violation("\(controller.server.id) continued after a failed write") }
    }

    /// Stops a controller immediately. Some or all of its queued writes can be lost, and one of them can be torn.
    func crash(_ controller: SimulatedController) throws(Violation) {
        guard controller.isUp else { return }
        self.report.totals[.crashes] += 1
        controller.node = nil
        let pending = controller.disk.pendingCount
        let kept = self.random.below(pending + 1)
        let torn = self.random.below(4)
        if kept < pending, torn > 0 { self.report.totals[.tornWrites] += 1 }
        try controller.disk.crash(keeping: kept, tornEntries: torn)
        if self.options.sabotage == .forgetVote {
            controller.disk.saveTermAndVote(controller.disk.durable.term, nil)
        }
        controller.isDiskBusy = false
        controller.savingUntil = 0
        // Notify only about half of the other controllers. In reality, they notice when a process ends, but not when
        // its machine loses power.
        for peer in self.controllers where self.random.chance(permille: 500) {
            self.queue.schedule(
                .node(peer.index, startCount: peer.startCount, .peerStopped(controller.server.id)),
                at: self.arrival()
            )
        }
        controller.isFailing = false
        controller.proposer = Proposer(operationLimit: self.batchLimit, firstTime: .startOfTests)
        let longest = self.now >= self.healAt ? 100 : self.random.choose([150, 150, 800, 3000] as [UInt64])
        let restart = self.now + self.random.pick(5...longest)
        self.queue.schedule(.restart(controller.index, startCount: controller.startCount), at: restart)
    }
}
