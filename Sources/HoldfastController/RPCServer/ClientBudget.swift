import HeapModule
package import HoldfastUtilities
import Synchronization

/// Limits the total rate of work of several connections, such as those from one address. Thread-safe.
///
/// Work is measured in bytes. Requests and new connections count as a fixed number of bytes, in addition to their size.
package final class ClientBudget: Sendable {
    static let requestBytes = 1 << 10
    /// The cost of a TLS handshake for the rate limit, in bytes. The first requests on the connection are then free,
    /// until their cost reaches this same number of bytes.
    static let connectionBytes = 8 << 10
    /// Each read from a socket counts as at least this many bytes.
    static let readBytes = 256

    private let bucket: Locked<TokenBucket>
    private let group: BudgetGroup?
    private let step: Duration?
    private let bytesPerSecond: Int
    private let logins = Atomic(0)
    private let delays = Atomic(0)

    /// Creates a rate limit of `bytesPerSecond`. After an idle period, it allows a burst of twice that many bytes.
    ///
    /// - Parameter step: if set, `charge` lengthens each wait so that it ends when the system's uptime is a multiple of
    ///   `step`. Clients that wait then continue at the same moment.
    package init(bytesPerSecond: Int, group: BudgetGroup? = nil, step: Duration? = nil) {
        self.bucket = .init(TokenBucket(capacity: 2 * bytesPerSecond, interval: .seconds(1) / bytesPerSecond))
        self.group = group
        self.step = step
        self.bytesPerSecond = bytesPerSecond
    }

    /// Charges `bytes` of work to this budget, and returns how long the client must wait to stay within the rate limit.
    package func charge(_ bytes: Int, now: Uptime = .sinceBoot()) -> Duration {
        let reserve = { cost in self.bucket.withLock { $0.reserve(cost, now: now) } }
        let delay = self.group?.share(bytes, of: self, now: now, reserve) ?? reserve(bytes)
        guard delay > .zero else { return .zero }
        self.delays.add(1, ordering: .relaxed)
        guard let step = self.step else { return delay }
        return step * Int(((now + delay) / step).rounded(.up)) - now
    }

    package func refund(_ bytes: Int) { self.bucket.withLock { $0.refund(bytes) } }

    /// Gives back the cost of the TLS handshake when a client has logged in. So only clients that fail to log in use up
    /// the budget.
    func refundLogin() {
        self.refund(Self.connectionBytes)
        self.logins.add(1, ordering: .relaxed)
    }

    /// The waiting time that refunds have saved so far: all bytes that `refundLogin` has given back, divided by this
    /// budget's rate. If this value grows while a client waits, the client can shorten its wait by the increase.
    var refundedTime: Duration {
        .seconds(Self.connectionBytes) / self.bytesPerSecond * self.logins.load(ordering: .relaxed)
    }

    /// The time at which the budget will have recovered from all charges so far.
    fileprivate var fullAt: Uptime { self.bucket.withLock { $0.fullAt } }

    /// Whether the budget has recovered from all charges, so that replacing it with a new one would change nothing.
    package var isUnused: Bool { self.fullAt <= .sinceBoot() }

    /// Returns how often `charge` has made a client wait since the previous call of this method, and resets the count.
    package func takeDelayCount() -> Int { self.delays.exchange(0, ordering: .relaxed) }
}

/// Limits the total rate of several budgets, and divides it equally among those that are in use. Thread-safe.
///
/// A budget counts as in use until it has recovered from all its charges. So a client that needs less than an equal
/// part never waits, and the others get the rest. This approximates "generalized processor sharing" (Parekh and
/// Gallager, 1993).
package final class BudgetGroup: Sendable {
    private struct Member: Comparable {
        /// When to check whether the budget is still in use. It cannot have recovered from its charges before this
        /// time.
        let checkAt: Uptime
        let budget: ClientBudget

        static func < (a: Self, b: Self) -> Bool { a.checkAt < b.checkAt }
        static func == (a: Self, b: Self) -> Bool { a.checkAt == b.checkAt }
    }

    private let inUse = Locked((queue: Heap<Member>(), ids: Set<ObjectIdentifier>()))

    /// Creates a group. All its budgets together get the rate that one of them would get alone.
    package init() {}

    /// Multiplies `bytes` by the number of budgets in use, passes this cost to `reserve`, and returns the resulting
    /// delay. So each of n busy budgets gets 1/n of the rate.
    fileprivate func share(_ bytes: Int, of budget: ClientBudget, now: Uptime, _ reserve: (Int) -> Duration) -> Duration
    {
        self.inUse.withLock { inUse in
            while let member = inUse.queue.min, member.checkAt <= now {
                inUse.queue.removeMin()
                let fullAt = member.budget.fullAt
                if fullAt > now {
                    inUse.queue.insert(Member(checkAt: fullAt, budget: member.budget))
                } else {
                    inUse.ids.remove(ObjectIdentifier(member.budget))
                }
            }
            let isNew = inUse.ids.insert(ObjectIdentifier(budget)).inserted
            let delay = reserve(bytes * inUse.ids.count)
            if isNew { inUse.queue.insert(Member(checkAt: budget.fullAt, budget: budget)) }
            return delay
        }
    }
}
