/// The state that Raft replicates, with the rules that change it. Every controller applies the same commands in the
/// same order, and must get the same state. So the rules must not depend on clocks, random numbers or the order of a
/// hash table.
package protocol ReplicatedStateMachine: Sendable {
    associatedtype Output: Sendable
    /// A state that has been read from a snapshot but is not in use yet.
    associatedtype Restored: Sendable

    /// The size of the state, in any unit.
    var size: Int { get }

    /// Applies a command.
    ///
    /// - Parameter needsResults: whether clients of this controller wait for the results. If not, the output does not
    ///   need to contain them.
    /// - Throws: `UnknownFormat` if the command cannot be decoded. The node then halts,
    ///   because it must not skip a command that other controllers can apply.
    mutating func apply(_ payload: [UInt8], needsResults: Bool) throws(UnknownFormat) -> Output
    /// Whether clients of other controllers are waiting for this output. If so, the leader immediately tells the
    /// followers that the command is committed.
    ///
    /// - Parameter isLatest: whether no later command has been proposed. Otherwise, more messages follow soon.
    func isAwaited(_ output: Output, isLatest: Bool) -> Bool
    /// Decodes a snapshot without changing the current state. Throws `UnknownFormat` if only another release can read
    /// the snapshot.
    func restored(from data: [UInt8]) throws -> Restored
    /// Replaces the current state by one that `restored(from:)` has returned.
    mutating func restore(_ state: Restored)
}

/// Thrown if this release cannot read data, for example because another release has written it.
package struct UnknownFormat: Error, Hashable, Sendable, CustomStringConvertible {
    /// What is wrong, and what an operator can do about it.
    package var description: String

    package init(_ description: String) { self.description = description }
}
