/// The versions of the binary formats that controllers store on disk or send to each other. Data in each of these
/// formats contains a byte for its version. A few other formats have their own versions, for example the tables of the
/// Raft log.
///
/// Log entries and snapshots can change while a cluster runs; see `FormatSet`.
///
/// `Tests/Samples` contains data that each release has written, and `StoredFormatTests` has further log entries and
/// snapshots. When you change a format, keep all existing samples, and add samples in the new version.
package enum FormatVersion {
    /// The versions of Raft log entries that this release can read and apply; see `LeaseBatch.version`.
    package static let readableLogEntries: ClosedRange<UInt8> = 8...FormatSet.newest.logEntry
    /// The versions of snapshots that this release reads.
    package static let readableLeaseSnapshots: ClosedRange<UInt8> = 7...FormatSet.newest.snapshot
    /// The version of the Raft messages between two controllers.
    package static let raftMessage: UInt8 = 1
    /// The version of the lease requests and responses between two controllers.
    package static let leaseMessage: UInt8 = 4
    /// The version of the list of a cluster's controllers, which is stored in the Raft log and in each snapshot.
    package static let clusterConfiguration: UInt8 = 2
    /// The versions of the protocol between controllers that this release supports. Two controllers can communicate
    /// only if they have a version in common.
    package static let peerProtocols: ClosedRange<UInt16> = FormatSet.oldest.peerProtocols
}
