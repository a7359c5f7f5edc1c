import DequeModule
package import HoldfastUtilities

/// Whether a contender for a lease is waiting for permission to send a claim, has a claim in progress, or neither.
/// `ClaimQueue` grants this permission.
package enum ClaimDemand: Sendable, Hashable {
    /// The priority of a contender that waits for permission to send a claim. Earlier cases are served first.
    package enum Rank: Int, Sendable, CaseIterable {
        /// The lease was granted to this contender, or became free, while the contender waited. This is the most urgent
        /// case, because a grant expires unless the contender confirms it soon.
        case awaitedLease
        /// The contender is already in the lease's queue of candidates, and loses its place there unless it repeats its
        /// claim soon.
        case candidate
        case newcomer
    }

    case idle
    case waiting(Rank)
    /// A claim has no answer yet, or has failed and will be repeated.
    case inProgress
}

/// Limits how many contenders of one client have a claim in progress. The permission to send a claim is called a
/// *turn*. Contenders without a turn wait in this queue, where they cause no load.
///
/// Without this limit, a burst of claims would fill the sockets and event loops, and delay the client's extensions.
/// Claims with late answers would also be repeated, which adds more load.
///
/// This type has no side effects. After each event of a `LeaseHolding`, the caller passes its `claimDemand` to
/// `update`.
package struct ClaimQueue<Contender: Hashable & Sendable>: Sendable {
    private var window: AdaptiveWindow
    /// The contenders that may have a claim in progress. The value is true if the contender has not sent its claim yet.
    private var turns: [Contender: Bool] = [:]
    private var waiting: [Contender: (ticket: Int, rank: ClaimDemand.Rank)] = [:]
    private var owners: [Int: Contender] = [:]
    /// One FIFO queue of tickets for each rank. A ticket is a number that a contender gets when it begins to wait. If
    /// the contender stops waiting or changes its rank, its ticket is removed only from `owners`. The ticket stays in
    /// the queue, and is skipped when it reaches the front.
    private var tickets = ClaimDemand.Rank.allCases.map { _ in Deque<Int>() }
    private var lastTicket = 0

    /// - Parameter limits: the range for the number of simultaneous claims. Within this range, the number adapts to how
    ///   fast the cluster answers; see `AdaptiveWindow`.
    package init(limits: ClosedRange<Int> = 64...1_024) { self.window = AdaptiveWindow(limits) }

    /// Whether the contender may send a claim when it handles its next event.
    package func mayClaim(_ contender: Contender) -> Bool {
        self.turns[contender] == true || self.waiting.isEmpty && self.turns.count < self.window.limit
    }

    /// Records the current demand of a contender. Returns the waiting contenders that may now send their claims. The
    /// caller must pass `Event.timer` to the `LeaseHolding` of each one.
    package mutating func update(_ contender: Contender, _ demand: ClaimDemand, now: Uptime) -> [Contender] {
        if let place = self.waiting[contender], demand != .waiting(place.rank) {
            self.waiting[contender] = nil
            self.owners[place.ticket] = nil
        }
        self.turns[contender] = demand == .inProgress ? false : nil
        if demand == .inProgress { self.window.recordRequest(inFlight: self.turns.count, now: now) }
        if case .waiting(let rank) = demand, self.waiting[contender] == nil {
            self.lastTicket += 1
            self.waiting[contender] = (self.lastTicket, rank)
            self.owners[self.lastTicket] = contender
            self.tickets[rank.rawValue].append(self.lastTicket)
        }
        return self.beginTurns()
    }

    /// Adjusts the allowed number of simultaneous claims, depending on whether a claim has failed and how long its
    /// answer took. Ignores attempts other than claims.
    package mutating func record(_ answer: LeaseHolding.Answer, to attempt: LeaseHolding.Attempt, now: Uptime) {
        switch (attempt.request, answer) {
        case (.claim, .failed), (.standby, .failed): self.window.recordOverload()
        case (.claim, _), (.standby, _): self.window.recordResult(sent: attempt.sent, now: now)
        default: break
        }
    }

    private mutating func beginTurns() -> [Contender] {
        var contenders: [Contender] = []
        for rank in self.tickets.indices {
            while self.turns.count < self.window.limit, let ticket = self.tickets[rank].popFirst() {
                guard let contender = self.owners.removeValue(forKey: ticket) else { continue }
                self.waiting[contender] = nil
                self.turns[contender] = true
                contenders.append(contender)
            }
        }
        return contenders
    }
}
