package import HoldfastController
import HoldfastLeases

/// The limits of the API server. docs/leases/api.md says which of them are settings. Sizes are in bytes.
package struct APILimits: Sendable, Hashable {
    package var server = HTTPServerLimits()
    package var sessions = SessionLimits()
    /// The maximum number of connections to the port for other controllers.
    package var peerConnections = 64
    /// How many log-ins of Juju's agents are accepted in a burst, or 0 for no limit.
    package var loginBurst = 0
    /// After a burst of log-ins has reached its limit, one more log-in is accepted per interval of this length.
    package var loginIntervalMilliseconds = 250
    /// The maximum total size of all leases, candidacies and pins in the cluster, in bytes.
    package var stateBytes = LeaseLimits.defaultStateBytes

    // The maximum number of connections of one account. This limit and the following ones apply to each account
    // separately. Each controller counts on its own, unless a comment says "in the whole cluster". Administrators are
    // subject only to the limits for memory and for waiting calls.

    package var accountConnections = 1_000
    /// The rate at which an account may send lease operations, in bytes per second, or 0 for no limit. Revokes and the
    /// renewals that a holder needs to keep its lease are exempt.
    package var accountBytesPerSecond = 0
    package var accountScanBytesPerSecond = 4 << 20
    package var accountMemoryBytes = 64 << 20
    package var accountWaits = 20_000
    /// The maximum number of held leases plus candidacies that one account can have in the whole cluster.
    package var accountLeases = 100_000
    /// The maximum number of pins that one account can have in the whole cluster.
    package var accountPins = 10_000

    package init() {}

    /// Lowers the maximum number of client connections to fit the process's limit of `openFiles`. File descriptors then
    /// remain for other controllers, the Raft log and the engine's socket. Also limits each account to half of the
    /// connections.
    package mutating func reserveFiles(of openFiles: Int) {
        self.server.connections = min(
            self.server.connections,
            max(openFiles - 192 - self.peerConnections, openFiles / 4)
        )
        self.accountConnections = min(self.accountConnections, max(self.server.connections / 2, 1))
    }
}
