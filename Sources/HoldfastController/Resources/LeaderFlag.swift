import HoldfastUtilities

/// A resource that is available only while this controller is the leader. Workers that require it therefore run only on
/// the leader.
package struct LeaderFlag: Sendable, Hashable {
    private let box: Box

    /// Creates a flag. `setTerm` can change its term later.
    package init(term: UInt64) { self.box = Box(term: .init(term)) }

    /// The Raft term in which this controller is the leader.
    ///
    /// The worker `leader-flag` creates the flag with term 0. When this controller becomes the leader, the worker sets
    /// the term, and only then makes the flag available to other workers.
    package var term: UInt64 { self.box.term.withLock { $0 } }

    /// Changes `term` in all copies of this flag.
    ///
    /// If `term` had a nonmutating setter instead, Swift 6.3 could not infer the type of `flag` in a start function
    /// such as `{ flag in Leadership(term: flag.term) }`.
    package func setTerm(_ term: UInt64) { self.box.term.withLock { $0 = term } }

    package static func == (left: LeaderFlag, right: LeaderFlag) -> Bool { left.term == right.term }
    package func hash(into hasher: inout Hasher) { hasher.combine(self.term) }

    private final class Box: Sendable {
        let term: Locked<UInt64>

        init(term: Locked<UInt64>) { self.term = term }
    }
}
