import HeapModule
package import HoldfastUtilities
import Synchronization

/// Limits the total rate of work of several connections, such as those from one address. Thread-safe.
///
/// Work is measured in bytes. Requests and new connections count as a fixed number of bytes, in addition to their size.
package final class ClientBudget: Sendable {
    static let requestBytes = 1 << 10
    /// The cost of a TLS handshake. It includes the first requests of the connection, up to the same number of bytes.
    static let connectionBytes = 8 << 10
    /// The lowest cost of one read from a socket.
    static let readBytes = 256

    private let bucket: Locked<TokenBucket>
    private let group: BudgetGroup?
    private let step: Duration?
    private let bytesPerSecond: Int
    private let logins = Atomic(0)
    private let delays = Atomic(0)

    /// Creates a budget that allows bursts of two seconds' worth of bytes.
    ///
    /// - Parameter step: if set, `charge` lengthens each wait so that it ends when the system's uptime is a multiple of
    ///   `step`. Clients that wait then continue at the same moment.
    package init(bytesPerSecond: Int, group: BudgetGroup? = nil, step: Duration? = nil) {
        self.bucket = .init(TokenBucket(capacity: 2 * bytesPerSecond, interval: .seconds(1) / bytesPerSecond))
        self.group = group
        self.step = step
        self.bytesPerSecond = bytesPerSecond
    }

    /// Counts work, and returns how long the client must wait before it can continue.
    package func charge(_ bytes: Int, now: Uptime = .sinceBoot()) -> Duration {
        let reserve = { cost in self.bucket.withLock { $0.reserve(cost, now: now) } }
        let delay = self.group?.share(bytes, of: self, now: now, reserve) ?? reserve(bytes)
        guard delay > .zero else { return .zero }
        self.delays.add(1, ordering: .relaxed)
        guard let step = self.step else { return delay }
        return step * Int(((now + delay) / step).rounded(.up)) - now
    }

    package func refund(_ bytes: Int) { self.bucket.withLock { $0.refund(bytes) } }

    /// Refunds the cost of a connection whose client has logged in. So only clients without an account use up the
    /// budget.
    func refundLogin() {
        self.refund(Self.connectionBytes)
        self.logins.add(1, ordering: .relaxed)
    }

    /// The total time that `refundLogin` has refunded. When it grows, the delays that `charge` has returned become that
    /// much shorter.
    var refundedTime: Duration {
        .seconds(Self.connectionBytes) / self.bytesPerSecond * self.logins.load(ordering: .relaxed)
    }

    /// When the budget will be in the same state as a new one.
    fileprivate var fullAt: Uptime { self.bucket.withLock { $0.fullAt } }

    /// Whether the budget is in the same state as a new one.
    package var isUnused: Bool { self.fullAt <= .sinceBoot() }

    /// Returns how often a client had to wait since the last call.
    package func takeDelayCount() -> Int { self.delays.exchange(0, ordering: .relaxed) }
}

/// Limits the total rate of several budgets, and divides it equally among those that are in use. Thread-safe.
///
/// A budget is in use until it is full again. So a client that needs less than an equal part never waits, and the
/// others get the rest. This approximates "generalized processor sharing" (Parekh and Gallager, 1993).
package final class BudgetGroup: Sendable {
    private struct Member: Comparable {
        /// The earliest time at which the budget can be full.
        let checkAt: Uptime
        let budget: ClientBudget

        static func < (a: Self, b: Self) -> Bool { a.checkAt < b.checkAt }
        static func == (a: Self, b: Self) -> Bool { a.checkAt == b.checkAt }
    }

    private let inUse = Locked((queue: Heap<Member>(), ids: Set<ObjectIdentifier>()))

    /// Creates a group whose total rate is that of one budget.
    package init() {}

    /// Calls `reserve` with the cost of `bytes`, which grows with the number of budgets in use.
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
