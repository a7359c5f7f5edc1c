/// An element of the setting `monitored-leases`: a lease that has its own metrics.
package struct MonitoredLease: Sendable, Hashable, Codable {
    /// The state of the lease in this controller's replica.
    package struct Status: Sendable, Hashable {
        package var setting: MonitoredLease
        /// How long the current holder has had the lease. `nil` if the lease is free.
        package var tenureSeconds: Double?
        package var candidates = 0

        package init(_ setting: MonitoredLease) { self.setting = setting }
    }

    package var lease = ""
    package var namespace = "lease"
    package var model = "controller"
    package var needsHolder = true
    package var longestTenure: Duration?

    private enum CodingKeys: String, CodingKey {
        case lease, namespace, model
        case needsHolder = "needs-holder"
        case longestTenure = "longest-tenure"
    }

    package init() {}
}
