import DequeModule
import HeapModule

/// A queue of numbers in which accounts take turns, so that a busy account hardly delays the others.
///
/// An account that had nothing queued gets the next turn. This is the deficit round robin of RFC 8290, section 4.2.
package struct FairQueue: Sendable {
    private struct Element: Comparable {
        var order: Double
        var arrival: Int
        var number: Int

        static func < (a: Self, b: Self) -> Bool { (a.order, a.arrival) < (b.order, b.arrival) }
    }

    private struct Flow {
        var elements = Heap<Element>()
        /// The cost that the account can still cause in its turn. While it is negative, the account skips turns.
        var deficit: Int
    }

    private let costPerTurn: Int
    private var flows: [UInt64: Flow] = [:]
    private var newTurns = Deque<UInt64>()
    /// An account without elements stays in this queue until its next turn, so that the account does not count as new
    /// again immediately.
    private var oldTurns = Deque<UInt64>()
    private var arrivals = 0
    package private(set) var count = 0
    /// The number of accounts that have elements in the queue.
    private var accountCount = 0

    /// Creates an empty queue. `costPerTurn` has the same unit as the costs that the caller passes to `charge`.
    package init(costPerTurn: Int) { self.costPerTurn = costPerTurn }

    package func count(of account: UInt64) -> Int { self.flows[account]?.elements.count ?? 0 }

    /// Estimates how many elements would leave the queue before a new one of this account.
    package func countAhead(of account: UInt64) -> Int {
        let own = self.count(of: account)
        return min(self.count, own + (own + 1) * (self.accountCount - min(own, 1)))
    }

    /// Adds a number. The numbers of one account are sorted by `order`, and then by their arrival.
    package mutating func insert(_ number: Int, account: UInt64, order: Double = 0) {
        guard let index = self.flows.index(forKey: account) else {
            self.flows[account] = Flow(deficit: self.costPerTurn)
            self.newTurns.append(account)
            return self.insert(number, account: account, order: order)
        }
        if self.flows.values[index].elements.isEmpty { self.accountCount += 1 }
        self.arrivals += 1
        self.count += 1
        self.flows.values[index].elements.insert(Element(order: order, arrival: self.arrivals, number: number))
    }

    /// Removes and returns the next number, unless `accepts` returns false for it. The caller must then call `charge`.
    package mutating func popFirst(if accepts: (Int) -> Bool = { _ in true }) -> Int? {
        while self.count > 0, let account = self.newTurns.first ?? self.oldTurns.first,
            let index = self.flows.index(forKey: account)
        {
            let hasCredit = self.flows.values[index].deficit > 0
            if hasCredit, let first = self.flows.values[index].elements.min {
                guard accepts(first.number) else { return nil }
                self.flows.values[index].elements.removeMin()
                self.count -= 1
                if self.flows.values[index].elements.isEmpty { self.accountCount -= 1 }
                return first.number
            }
            let wasNew = self.newTurns.popFirst() != nil
            if !wasNew { self.oldTurns.removeFirst() }
            if !hasCredit { self.flows.values[index].deficit += self.costPerTurn }
            if wasNew || !hasCredit { self.oldTurns.append(account) } else { self.flows.remove(at: index) }
        }
        assert(self.count == 0 && self.accountCount == 0)
        return nil
    }

    /// Subtracts the cost of a removed element from the turn of its account.
    package mutating func charge(_ cost: Int, to account: UInt64) { self.flows[account]?.deficit -= max(cost, 1) }

    /// Removes numbers. This reads the whole queue, in no particular order.
    package mutating func removeAll(where shouldRemove: (Int) -> Bool) {
        for index in self.flows.indices {
            let all = self.flows.values[index].elements.unordered
            let kept = all.filter { !shouldRemove($0.number) }
            guard kept.count < all.count else { continue }
            self.flows.values[index].elements = Heap(kept)
            self.count -= all.count - kept.count
            if kept.isEmpty { self.accountCount -= 1 }
        }
    }
}
