package import FoundationEssentials
package import HoldfastWire

/// What the worker `health-monitor` has last measured. Values that it could not measure are `nil`.
package struct Health: Sendable {
    /// Operators are warned if the data directory has fewer free bytes than this.
    package static let lowDiskBytes: UInt64 = 512 << 20
    /// Operators are warned this long before a certificate expires.
    package static let certificateDueSeconds = 30 * 86_400.0

    /// The space that the controller can still use in its data directory, in bytes.
    package var availableBytes: UInt64?
    package var certificateExpiry: Date?
    package var droppedLogLines = 0
    /// The reason for each rejected plugin.
    package var rejectedPlugins: [String] = []
    /// The essential workers that have been down for longer than a restart takes. `ControllerHealth` decides which of
    /// them matter for the controller's role.
    package var outages: [WorkerOutage] = []

    package init() {}
}

/// The state of all controllers, their alarms and their history. Thread-safe.
package protocol ClusterReports: Sendable {
    /// Waits until the cluster's state is newer than `cursor`, and returns that state as JSON. This takes at most about
    /// a second. Returns `nil` if the worker that collects the reports is not running.
    ///
    /// - Parameter showsErrors: whether alarms contain error messages.
    /// - Parameter showsModel: whether to include the monitored leases of the model with this name.
    func next(after cursor: Int64?, showsErrors: Bool, showsModel: (String) -> Bool) async -> [UInt8]?

    /// The current alarms. The parameters are the same as for `next`.
    func alarms(showsErrors: Bool, showsModel: (String) -> Bool) -> [AlarmSummary]

    /// The ids of the followers that could become the leader, because they have reported no problem that would prevent
    /// it.
    var possibleLeaders: [UInt64] { get }
    /// The leader's id if it has reported that its worker `raft-forwarder` is down, and otherwise `nil`.
    var leaderWithoutForwarder: UInt64? { get }
    /// What each controller has last reported.
    var reports: [MemberReport] { get }
    /// This controller's links to all other members, at this moment.
    var linkStatuses: [LinkStatus] { get }
    /// The links that are disconnected although the member at the other end is known to be running.
    var brokenLinks: [LinkStatus] { get }
    /// Describes the missing links to other controllers for operators. `nil` if this controller is connected to all
    /// members that are known to be running.
    var linkProblem: String? { get }
}
