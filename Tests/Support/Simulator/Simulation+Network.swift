import HoldfastConsensus
import HoldfastUtilities

/// The simulated network.
extension Simulation {
    /// Sends a message with a random delay. The message can also be lost or arrive twice.
    func send(_ message: Message, from controller: SimulatedController, to peer: ServerID) throws(Violation) {
        self.report.totals[.messages] += 1
        try self.check(message, from: controller, to: peer)
        let to = Int(peer.rawValue) - 1
        var isSnapshot = false
        if case .installSnapshot = message { isSnapshot = true }
        // Drop a message to a controller that does not exist yet. The operator starts a new controller only after its
        // addition is committed.
        guard to < self.controllers.count else {
            if isSnapshot { self.snapshotEnds(controller, to: to, delivered: false) }
            return
        }
        let isBlocked = self.faults.blocked[controller.index][to]
        guard !isBlocked, !self.random.chance(permille: self.faults.loss) else {
            if isSnapshot { self.snapshotEnds(controller, to: to, delivered: self.random.chance(permille: 300)) }
            return
        }
        let message = try self.encodedAndDecoded(message)
        let delay = max(controller.savingUntil, self.now) - self.now + self.slowness.link
        let arrival = self.arrival() + delay
        self.queue.schedule(.deliver(message, from: controller.index, to: to), at: arrival)
        if isSnapshot {
            self.queue.schedule(
                .snapshotEnded(controller.index, startCount: controller.startCount, to: to, delivered: true),
                at: arrival
            )
        }
        if self.random.chance(permille: self.faults.duplication) {
            self.queue.schedule(.deliver(message, from: controller.index, to: to), at: self.arrival() + delay)
        }
    }

    /// Encodes and decodes a message, as a real connection does. Throws if this changes the message.
    private func encodedAndDecoded(_ message: Message) throws(Violation) -> Message {
        do {
            let decoded = try Message(decoding: try message.encoded())
            if decoded == message { return decoded }
        } catch {
            throw Violation("\(message) cannot be encoded: \(error)")
        }
        throw Violation("\(message) is changed by its encoding")
    }

    /// Returns a random time for the arrival of a message that is sent now.
    func arrival() -> UInt64 { self.now + 1 + self.random.pick(0...self.faults.delay) }

    private func snapshotEnds(_ controller: SimulatedController, to peer: Int, delivered: Bool) {
        self.queue.schedule(
            .snapshotEnded(controller.index, startCount: controller.startCount, to: peer, delivered: delivered),
            at: self.now + self.random.pick(1...500)
        )
    }

    /// Throws if a leader sends entries that the peer has already acknowledged.
    private func check(
        _ message: Message,
        from controller: SimulatedController,
        to peer: ServerID
    ) throws(Violation) {
        guard case .appendEntries(let append) = message else { return }
        if let match = controller.node?.matchIndex(of: peer), append.previousIndex < match {
            throw Violation(
                "\(controller.server.id) sends \(peer) entries after \(append.previousIndex), which has up to \(match)"
            )
        }
    }
}
