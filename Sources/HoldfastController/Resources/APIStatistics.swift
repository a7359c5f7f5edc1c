package import HoldfastUtilities
package import HoldfastWire

/// Statistics of this controller's API server. Values described with "at present" are current values. All others are
/// totals since the server started.
package struct APIStatistics: Sendable, Hashable {
    /// The number of calls of one method with one result.
    package struct Calls: Sendable, Hashable {
        package var facade: String
        package var version: Int
        package var method: String
        /// The error code that these calls returned. Empty for successful calls, and `error` for errors without a code.
        package var errorCode: String
        package var count: UInt64

        package init(facade: String, version: Int, method: String, errorCode: String, count: UInt64) {
            self.facade = facade
            self.version = version
            self.method = method
            self.errorCode = errorCode
            self.count = count
        }
    }

    /// The durations of the calls of one method.
    package struct Times: Sendable, Hashable {
        package var facade: String
        package var version: Int
        package var method: String
        /// The time from the request to the response of each call, in seconds.
        package var seconds: Distribution

        package init(facade: String, version: Int, method: String, seconds: Distribution) {
            self.facade = facade
            self.version = version
            self.method = method
            self.seconds = seconds
        }
    }

    /// The client connections to one endpoint.
    package struct Connections: Sendable, Hashable {
        /// `controller` for connections to the path `/api`, `model` for connections to `/model/<uuid>/api`, and `http`
        /// for plain requests.
        package var endpoint: String
        /// The number of connections that are open at present.
        package var open: Int
        package var opened: UInt64

        package init(endpoint: String, open: Int, opened: UInt64) {
            self.endpoint = endpoint
            self.open = open
            self.opened = opened
        }
    }

    /// The number of calls for each method and result. Unknown methods are counted together, as the method `other`.
    package var calls: [Calls] = []
    package var times: [Times] = []
    package var connections: [Connections] = []
    /// The number of calls in progress at present.
    package var callsInFlight = 0
    /// The number of calls that the server read late. A call counts as late if its connection has had a backlog of
    /// unread requests for more than a second.
    package var delayedCalls: UInt64 = 0
    /// The number of audit events, by name.
    package var auditEvents: [String: UInt64] = [:]
    /// The links to the other controllers at present.
    package var links: [LinkStatus] = []
    /// The links that are disconnected at present, although the controller at the other end is known to be running.
    package var brokenLinks: [LinkStatus] = []
    /// The current state of each lease in the setting `monitored-leases`.
    package var monitoredLeases: [MonitoredLease.Status] = []

    package init() {}
}
