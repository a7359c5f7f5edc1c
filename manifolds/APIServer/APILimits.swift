package import NIOCore
package import RPC

/// The limits that operators can configure. docs/api.md explains them. Sizes are in bytes.
package struct APILimits: Sendable, Hashable {
    package var server = HTTPServerLimits()
    package var sessions = SessionLimits()
    /// The maximum number of connections to the port for other controllers.
    package var peerConnections = 64
    /// How many log-ins of agents are accepted at once, or 0 for no limit. Failed log-ins have a separate limit of the same size.
    package var loginBurst = 10
    /// The time after which one more log-in is accepted.
    package var loginIntervalMilliseconds = 250

    // These limits apply to each account except administrators, on each controller.

    package var accountConnections = 1_000
    package var accountBytesPerSecond = 512 << 10
    package var accountScanBytesPerSecond = 4 << 20
    package var accountMemoryBytes = 64 << 20
    package var accountWaits = 20_000
    /// The limit for held leases and candidacies together, in the whole cluster.
    package var accountLeases = 100_000
    /// The limit for pins, in the whole cluster.
    package var accountPins = 10_000

    /// All accounts of the role `user` together get this many times the rates and the waits of one account.
    package var usersAtFullRate = 1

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

extension TimeAmount {
    package var wholeMilliseconds: Int {
        get { Int(self.nanoseconds / 1_000_000) }
        set { self = .milliseconds(Int64(newValue)) }
    }
}
