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
/// `StoredFormatTests` reads stored log entries and snapshots. Keep these bytes when you change a format, and add bytes
/// of the new version.
package enum FormatVersion {
    /// Lease operations in the payload of a Raft log entry.
    package static let logEntry: UInt8 = 9
    /// The versions that this release applies; see `LeaseBatch.version`.
    package static let readableLogEntries: ClosedRange<UInt8> = 8...9
    /// A snapshot of the replicated lease state.
    package static let leaseSnapshot: UInt8 = 8
    /// The versions of snapshots that this release reads.
    package static let readableLeaseSnapshots: ClosedRange<UInt8> = 7...8
    /// A Raft message between two controllers.
    package static let raftMessage: UInt8 = 1
    /// A lease request or response between two controllers.
    package static let leaseMessage: UInt8 = 4
    /// The controllers of a cluster, in the Raft log and in each snapshot.
    package static let clusterConfiguration: UInt8 = 2
    /// The versions of the protocol between controllers that this release supports. Two controllers need one in common.
    /// Version 5 has the same messages as 4, and promises that the controller applies log entries of version 9.
    package static let peerProtocols: ClosedRange<UInt16> = 5...5
}
