/// The formats that a cluster writes. The version of the log entries also selects the replicated rules.
///
/// During an upgrade, controllers of several releases work in one cluster, and all of them write the set that is in
/// use. When all members are connected and can read a newer set, the leader writes its next log entry in that set.
/// Each replica switches when it applies that entry, and never switches back.
///
/// To change a format or a rule, add a set to `all`.
package struct FormatSet: Sendable, Hashable, Comparable {
    package let logEntry: UInt8
    package let snapshot: UInt8
    /// The version of the peer protocol with which a controller announces that it can read this set.
    private let peerProtocol: UInt16

    private static let all: [FormatSet] = [
        FormatSet(logEntry: 9, snapshot: 8, peerProtocol: 5),
        FormatSet(logEntry: 10, snapshot: 9, peerProtocol: 6),
        FormatSet(logEntry: 11, snapshot: 10, peerProtocol: 7),
    ]
    /// The oldest set that this release writes. It reads some older versions too; see `FormatVersion`.
    package static let oldest: FormatSet = Self.all[0]
    package static let newest: FormatSet = Self.all[Self.all.count - 1]

    /// Whether the cluster writes a log entry only for a reason, and its controllers understand `ControlMessage`.
    package var allowsSilence: Bool { self.logEntry >= 11 }

    package static func < (left: FormatSet, right: FormatSet) -> Bool { left.logEntry < right.logEntry }

    package static func of(logEntry: UInt8) -> FormatSet { Self.all.last { $0.logEntry <= logEntry } ?? .oldest }
    package static func of(snapshot: UInt8) -> FormatSet { Self.all.last { $0.snapshot <= snapshot } ?? .oldest }

    /// Returns the newest set that a controller with this version of the peer protocol can read.
    package static func of(peerProtocol: UInt16) -> FormatSet {
        Self.all.last { $0.peerProtocol <= peerProtocol } ?? .oldest
    }

    /// The versions of the peer protocol whose controllers can be members of a cluster that uses this set.
    package var peerProtocols: ClosedRange<UInt16> { self.peerProtocol...Self.newest.peerProtocol }
}
