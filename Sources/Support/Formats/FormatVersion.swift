/// The versions of the binary formats that controllers store on disk or send to each other. Data in each of these
/// formats contains a byte for its version. A few other formats have their own versions, for example the tables of the
/// Raft log.
///
/// During an upgrade, controllers of two successive releases work in one cluster, and the disks contain data from the
/// older one. So a format changes in two releases:
///
/// 1. The first release can read the new version, but still writes the old one.
/// 2. The second release writes the new version, and can still read the old one.
///
/// `Tests/Samples` contains data that each release has written, and `StoredFormatTests` has further log entries and
/// snapshots. When you change a format, keep all existing samples, and add samples in the new version.
package enum FormatVersion {
    /// The format version with which this release encodes the lease operations in a Raft log entry.
    package static let logEntry: UInt8 = 9
    /// The versions of Raft log entries that this release can read and apply; see `LeaseBatch.version`.
    package static let readableLogEntries: ClosedRange<UInt8> = 8...9
    /// The version that this release writes for snapshots of the replicated lease state.
    package static let leaseSnapshot: UInt8 = 8
    /// The versions of snapshots that this release reads.
    package static let readableLeaseSnapshots: ClosedRange<UInt8> = 7...8
    /// The version of the Raft messages between two controllers.
    package static let raftMessage: UInt8 = 1
    /// The version of the lease requests and responses between two controllers.
    package static let leaseMessage: UInt8 = 4
    /// The version of the list of a cluster's controllers, which is stored in the Raft log and in each snapshot.
    package static let clusterConfiguration: UInt8 = 2
    /// The versions of the protocol between controllers that this release supports. Two controllers can communicate
    /// only if they have a version in common. Protocol version 5 has the same messages as version 4. The only
    /// difference is that a controller with protocol version 5 can also apply Raft log entries in format version 9.
    package static let peerProtocols: ClosedRange<UInt16> = 5...5
}
