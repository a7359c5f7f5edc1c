import DequeModule
import HeapModule

/// A queue of integers, such as ids of requests, that serves the accounts in rotation. So an account with many queued
/// elements hardly delays the others.
///
/// An account that had nothing queued is served before the busy accounts. This is the deficit round robin of RFC 8290,
/// section 4.2.
package struct FairQueue: Sendable {
    private struct Element: Comparable {
        var order: Double
        var arrival: Int
        var number: Int

        static func < (a: Self, b: Self) -> Bool { (a.order, a.arrival) < (b.order, b.arrival) }
    }

    private struct Flow {
        var elements = Heap<Element>()
        /// The account's remaining credit in its current turn. `charge` subtracts the cost of each removed element from
        /// it. If the credit is zero or negative, the queue skips the account and adds `costPerTurn` to the credit.
        var deficit: Int
    }

    private let costPerTurn: Int
    private var flows: [UInt64: Flow] = [:]
    private var newTurns = Deque<UInt64>()
    /// The accounts that have already had a turn, in the order of their next turn. An account stays in this list until
    /// its next turn even if it has no elements left. If it were removed earlier, its next element would put it into
    /// `newTurns`, which is served first. The account could then overtake the others again and again.
    private var oldTurns = Deque<UInt64>()
    private var arrivals = 0
    package private(set) var count = 0
    /// The number of accounts that have elements in the queue.
    private var accountCount = 0

    /// Creates an empty queue. In its turn, an account is served until the total cost of its removed elements reaches
    /// `costPerTurn`. The caller chooses the unit of cost, and reports each element's cost with `charge`.
    package init(costPerTurn: Int) { self.costPerTurn = costPerTurn }

    package func count(of account: UInt64) -> Int { self.flows[account]?.elements.count ?? 0 }

    /// Estimates how many elements would leave the queue before an element that this account adds now.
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

    /// Removes and returns the next number. If `accepts` returns false for that number, leaves it in the queue and
    /// returns nil. After a removal, the caller must report the element's cost with `charge`.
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

    /// Records the cost of an element that `popFirst` has returned. When an account's costs reach `costPerTurn`, the
    /// next account is served.
    package mutating func charge(_ cost: Int, to account: UInt64) { self.flows[account]?.deficit -= max(cost, 1) }

    /// Removes all numbers for which `shouldRemove` returns true. This visits the whole queue, in no particular order.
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
