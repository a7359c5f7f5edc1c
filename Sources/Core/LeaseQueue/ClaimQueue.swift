import DequeModule

/// Stores the queued claims and decides in which order they are proposed. Models take turns. In each turn, about 256
/// bytes of claims are proposed. So a model with many claims hardly delays the claims of other models. This algorithm
/// is called deficit round robin (Shreedhar and Varghese, 1995).
///
/// There is no separate list for each model. Instead, a hash assigns each model to one of 1,024 *flows*, as in FQ-CoDel
/// (RFC 8290). Models in the same flow share its turns.
struct ClaimQueue: Sendable {
    private struct Flow: Sendable {
        var claims = SlotList()
        /// How many bytes of claims can still be proposed in this turn of the flow. A large claim can make this number
        /// negative. Later turns are then shorter or skipped.
        var deficit: Int32 = 0
        var isInTurns = false
    }

    private static let bytesPerTurn: Int32 = 256

    private var flows = ContiguousArray(repeating: Flow(), count: 1_024)
    /// The flows in the order of their turns. An empty flow stays in this list until its next turn.
    private var turns: Deque<Int> = []
    private(set) var count = 0
    /// The number of flows that have queued claims.
    private(set) var flowCount = 0

    private func flow(of modelHash: UInt64) -> Int { Int(modelHash & 1_023) }

    /// Returns the number of queued claims in the flow of a model.
    func count(of modelHash: UInt64) -> Int { self.flows[self.flow(of: modelHash)].claims.count }

    mutating func append(_ slot: Int32, in slots: inout SlotStorage) {
        let flow = self.flow(of: slots[slot].operation.modelHash)
        self.flows[flow].claims.append(slot, in: &slots)
        self.count += 1
        if self.flows[flow].claims.count == 1 { self.flowCount += 1 }
        guard !self.flows[flow].isInTurns else { return }
        self.flows[flow].isInTurns = true
        self.turns.append(flow)
    }

    mutating func remove(_ slot: Int32, in slots: inout SlotStorage) {
        let flow = self.flow(of: slots[slot].operation.modelHash)
        self.flows[flow].claims.remove(slot, in: &slots)
        self.count -= 1
        if self.flows[flow].claims.count == 0 { self.flowCount -= 1 }
    }

    /// Returns the slot of the next claim to propose, or nil if no claim is queued. Does not remove the claim.
    ///
    /// The claim comes from the flow whose turn it is. It is the newest claim of this flow if `newest` is true, and
    /// otherwise the oldest.
    mutating func next(newest: Bool) -> Int32? {
        while let flow = self.turns.first {
            let claims = self.flows[flow].claims
            if claims.count > 0, self.flows[flow].deficit > 0 { return newest ? claims.last : claims.first }
            self.turns.removeFirst()
            if claims.count > 0 {
                self.flows[flow].deficit += Self.bytesPerTurn
                self.turns.append(flow)
            } else {
                self.flows[flow] = Flow()
            }
        }
        return nil
    }

    /// Subtracts the size of a proposed claim from the bytes that its flow can still propose in this turn.
    mutating func charge(_ operation: QueuedOperation) {
        self.flows[self.flow(of: operation.modelHash)].deficit -= max(operation.bytes, 1)
    }
}
