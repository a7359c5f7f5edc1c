/// Holds, lists and watches the leases of the cluster. Can be used from any task.
///
/// The leases are the same as those of the command `holdfast lease` and of other clients, and the same rules apply.
public protocol LeaseAccess: Sendable {
    /// Claims a lease, runs `body`, and then releases the lease. The lease is extended while `body` is running.
    ///
    /// If the lease cannot be extended, `body` is cancelled before another holder can get the lease. If an operator
    /// revokes the lease by force, `body` is cancelled immediately, but another holder can already get the lease. If
    /// `body` keeps running after it was cancelled, only the fencing token protects the shared resource.
    ///
    /// - Parameters:
    ///   - name: the lease. The name has from 1 to 512 bytes.
    ///   - holder: the name under which the lease is held. Two calls never hold the lease at the same time, even if
    ///     they pass the same `holder`.
    ///   - duration: how long the lease lasts after each extension, from 2 s to 24 h. If this controller fails, another
    ///     holder can get the lease after this time.
    ///   - waiting: how long to wait while another holder has the lease. `nil` means no limit, and zero means to try
    ///     only once.
    ///   - body: receives the fencing token. Send it with each request to the resource that the lease protects, so that
    ///     the resource can reject requests of earlier holders.
    /// - Throws: the error of `body`, `ControllerServiceError`, or `CancellationError`.
    func withLease<Value: Sendable>(
        _ name: String,
        holder: String,
        for duration: Duration,
        waiting: Duration?,
        _ body: @escaping @Sendable (_ token: UInt64) async throws -> Value
    ) async throws -> Value

    /// Returns all held leases whose names begin with `prefix`, sorted by name. The result includes all changes that
    /// were complete before the call.
    ///
    /// - Throws: `ControllerServiceError`, also if there are more than 10,000 such leases.
    func list(prefix: String) async throws -> [LeaseStatus]

    /// Calls `body` with the same list as `list(prefix:)`, first immediately, and then whenever a holder has changed.
    /// If there are several changes while `body` is running, it is called only once for all of them.
    ///
    /// - Throws: the error of `body`, `ControllerServiceError`, or `CancellationError`.
    func watch(prefix: String, _ body: ([LeaseStatus]) async throws -> Void) async throws
}

/// A lease that has a holder.
public struct LeaseStatus: Sendable, Hashable {
    /// The name of the lease.
    public var name: String
    /// The name of the holder.
    public var holder: String
    /// The holder's fencing token.
    public var token: UInt64

    /// Creates a value. Plugins need this only in tests.
    public init(name: String, holder: String, token: UInt64) {
        self.name = name
        self.holder = holder
        self.token = token
    }
}
