/// The reason why a controller must never run again. Other controllers send the raw value when they reject it.
package enum Refusal: String, Sendable, Codable {
    case removed
    /// The controller lacks a start or a log entry that another controller has recorded.
    case outdated
    /// Another process with the controller's id is connected to the cluster.
    case copy
    /// A restored cluster has replaced the controller's cluster.
    case replaced

    /// The header with the raw value in a response that rejects a connection.
    package static let header = "holdfast-refusal"

    /// The text for logs that is sent beside the code.
    package func summary(for id: UInt64) -> String {
        switch self {
        case .removed: "controller \(id) must not run: it is not a member of the cluster any more"
        case .outdated: "controller \(id) must not run: its disk is an old copy, which lacks votes and leases"
        case .copy: "controller \(id) must not run: another controller \(id) is connected to the cluster"
        case .replaced: "controller \(id) must not run: a restored cluster has replaced its cluster"
        }
    }

    /// The error with which the controller `id` ends. A controller cannot know whether it is a copy or the original, so
    /// no remedy may destroy its data.
    func message(for id: UInt64) -> String {
        switch self {
        case .removed:
            "\(self.summary(for: id)). Disable its unit. Keep its data until 'holdfast status' shows that the cluster "
                + "works without it"
        case .outdated:
            "\(self.summary(for: id)), or a copy of it has run in its place. A damaged or missing starts.json has the "
                + "same effect. Look for a copy before you delete anything; see 'Replace a lost disk' in maintenance.md"
        case .copy:
            "\(self.summary(for: id)). If this machine is a copy, shut it down. Otherwise look for the copy before you "
                + "delete anything; see 'Replace a lost disk' in maintenance.md"
        case .replaced:
            "\(self.summary(for: id)). Its data is unchanged. See 'If an old controller returns' in backups.md. To "
                + "abandon the restore, save this data with 'holdfastd salvage'"
        }
    }
}
