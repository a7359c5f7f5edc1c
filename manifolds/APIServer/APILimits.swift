import HoldfastLeases
package import HoldfastRPCServer

/// The limits of the API server. docs/leases/api.md says which of them are settings. Sizes are in bytes.
package struct APILimits: Sendable, Hashable {
    package var server = HTTPServerLimits()
    package var sessions = SessionLimits()
    /// The maximum number of connections to the port for other controllers.
    package var peerConnections = 64
    /// How many log-ins of agents are accepted at once, or 0 for no limit.
    package var loginBurst = 0
    /// The time after which one more log-in is accepted.
    package var loginIntervalMilliseconds = 250
    /// The limit for all leases, candidacies and pins of the cluster.
    package var stateBytes = LeaseLimits.defaultStateBytes

    // These limits apply to each account, on each controller. Administrators have only those for memory and waits.

    package var accountConnections = 1_000
    /// How fast an account may send lease operations, or 0 for no limit. Revokes and the renewals that a holder needs
    /// to keep its lease are exempt.
    package var accountBytesPerSecond = 0
    package var accountScanBytesPerSecond = 4 << 20
    package var accountMemoryBytes = 64 << 20
    package var accountWaits = 20_000
    /// The limit for held leases and candidacies together, in the whole cluster.
    package var accountLeases = 100_000
    /// The limit for pins, in the whole cluster.
    package var accountPins = 10_000

    package init() {}

    /// Lowers the limit of connections, so that other controllers, the log and the engine's socket can always open files. Also ensures
    /// that one account cannot use all connections.
    package mutating func reserveFiles(of openFiles: Int) {
        self.server.connections = min(
            self.server.connections,
            max(openFiles - 192 - self.peerConnections, openFiles / 4)
        )
        self.accountConnections = min(self.accountConnections, max(self.server.connections / 2, 1))
    }
}
