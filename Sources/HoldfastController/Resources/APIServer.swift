package import NIOCore

/// Takes over a connection that another controller has opened. `peer` is the id of that controller, from its
/// certificate.
///
/// The API server calls this function on the connection's event loop, after the HTTP upgrade. The function must add its
/// own handlers to the channel before it returns. After that, the API server does not use the connection any more, and
/// does not close it when the API server stops.
package typealias PeerAcceptor = @Sendable (_ channel: any Channel, _ peer: UInt64) -> EventLoopFuture<Void>

/// The API server's interface for other workers. Through it, a worker can take over the connections that other
/// controllers open to the server's port. Thread-safe.
package protocol APIServer: Sendable {
    /// The `host:port` on which the server listens. If port 0 was configured, this contains the port that the system
    /// chose.
    var address: String { get }
    /// The current counters. Cheap to read.
    var statistics: APIStatistics { get }
    /// Passes new connections of other controllers to `acceptor` from now on. With `nil`, new connections are rejected
    /// with HTTP status 503.
    func acceptPeers(_ acceptor: PeerAcceptor?)
}

/// The name prefix of internal entries in the table of accounts. They allow no log-in. Such an entry either records the
/// address of a removed controller, or is an unused token for joining the cluster that release 0.8 has left behind.
package let reservedAccountPrefix = "user-join-"
