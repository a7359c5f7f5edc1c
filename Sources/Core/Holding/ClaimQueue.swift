import DequeModule
package import HoldfastUtilities

/// What a contender needs from its client's `ClaimQueue`.
package enum ClaimDemand: Sendable, Hashable {
    /// The priority of a waiting contender. Contenders whose rank is declared earlier get their turn first.
    package enum Rank: Int, Sendable, CaseIterable {
        /// The lease was granted or freed while the contender waited. A grant expires unless the contender confirms it
        /// soon.
        case awaitedLease
        /// The contender loses its place among the candidates unless it repeats its candidacy.
        case candidate
        case newcomer
    }

    case idle
    case waiting(Rank)
    /// A claim has no answer yet, or has failed and will be repeated.
    case inProgress
}

/// Limits how many contenders of one client have a claim in progress. The other contenders wait for their turn in this
/// queue, where they cause no load.
///
/// Otherwise, a burst of claims would fill the sockets and event loops in front of the client's extensions, and late
/// claims would be repeated. This type has no side effects. After each event of a `LeaseHolding`, the caller passes its
/// `claimDemand` to `update`.
package struct ClaimQueue<Contender: Hashable & Sendable>: Sendable {
    private var window: AdaptiveWindow
    /// The contenders that have a turn. The value is true until the contender has sent its claim.
    private var turns: [Contender: Bool] = [:]
    private var waiting: [Contender: (ticket: Int, rank: ClaimDemand.Rank)] = [:]
    private var owners: [Int: Contender] = [:]
    /// One FIFO queue of tickets for each rank. A ticket is a number that a contender gets when it begins to wait. If
    /// the contender stops waiting or changes its rank, its ticket stays in the queue, but is removed from `owners` and
    /// later skipped.
    private var tickets = ClaimDemand.Rank.allCases.map { _ in Deque<Int>() }
    private var lastTicket = 0

    /// - Parameter limits: the range in which the number of turns adapts to the cluster; see `AdaptiveWindow`.
    package init(limits: ClosedRange<Int> = 64...1_024) { self.window = AdaptiveWindow(limits) }

    /// Whether the contender may send a claim with its next event.
    package func mayClaim(_ contender: Contender) -> Bool {
        self.turns[contender] == true || self.waiting.isEmpty && self.turns.count < self.window.limit
    }

    /// Records what a contender needs now. Returns the contenders whose turn begins. The caller must pass a timer event
    /// to each of them.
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

    /// Adapts the number of turns to the answer to an attempt. Ignores attempts other than claims.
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
