/// The versions of one binary format: the one that controllers write, and those that they can read.
///
/// The static properties are formats that controllers store on disk or send to each other. Data in each of these
/// formats contains a byte for its version. A few other formats have their own versions, for example the tables of the
/// Raft log.
///
/// During an upgrade, controllers of two successive releases work in one cluster, and the disks contain data from the
/// older one. So a format changes in two releases:
///
/// 1. The first release can read the new version, so `readable` includes it. But it still writes the old version.
/// 2. The second release writes the new version. It can still read the old one.
///
/// `StoredFormatTests` reads stored log entries and snapshots of each readable version. Keep these bytes when you
/// change a format, and add bytes of the new version.
package struct FormatVersion: Sendable {
    package let written: UInt8
    package let readable: ClosedRange<UInt8>

    /// Lease operations in the payload of a Raft log entry. An entry has version 5 if a holder in it has a value,
    /// version 6 if it changes an account, and version 7 if it sets the `ClusterRules`.
    package static let logEntry = FormatVersion(written: 4, readable: 3...7)
    /// A snapshot of the replicated lease state. It has version 5 after the first change of an account, and
    /// version 6 with `ClusterRules`.
    package static let leaseSnapshot = FormatVersion(written: 4, readable: 3...6)
    /// A Raft message between two controllers.
    package static let raftMessage = FormatVersion(written: 1, readable: 1...1)
    /// A lease request or response between two controllers. A request has version 3, with accounts, if its receiver can read that.
    package static let leaseMessage = FormatVersion(written: 2, readable: 2...3)
    /// The controllers of a cluster, in the Raft log and in each snapshot. It has version 2 after the first change of the members.
    package static let clusterConfiguration = FormatVersion(written: 1, readable: 1...2)
}
