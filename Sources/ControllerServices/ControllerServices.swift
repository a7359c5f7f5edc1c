public import CoreMetrics
public import DependencyEngine

// The resources that the controller provides to its plugins.

extension Input where Self == Resource<Leadership> {
    /// Available only while this controller is the leader. So a manifold that needs it runs only on the leader.
    ///
    /// With `.leadership.deferred`, the manifold runs on all controllers, and its worker can watch the leadership.
    /// Without `.deferred`, the worker is asked to stop when this controller loses the leadership. Another controller
    /// can become the leader before the worker has stopped. If this is not acceptable, hold a lease and use its fencing
    /// token.
    public static var leadership: Self { .init("leadership") }
}

extension Input where Self == Resource<any LeaseAccess> {
    /// The leases of the cluster.
    public static var leases: Self { .init("plugin-leases") }
}

extension Input where Self == Resource<any TopicAccess> {
    /// Publish/subscribe messaging between the controllers.
    public static var topics: Self { .init("plugin-topics") }
}

extension Input where Self == Resource<any MetricsFactory> {
    /// Creates metrics that appear in the controller's `/metrics`, for example with
    /// `Counter(label: "runs", factory: metrics)`.
    ///
    /// Their names begin with `holdfast_`. This counter is called `holdfast_runs_total`.
    public static var metrics: Self { .init("plugin-metrics") }
}

/// The value of the resource `.leadership`, which is available only while this controller is the leader of the cluster.
public struct Leadership: Sendable, Hashable {
    /// The Raft term in which this controller is the leader. A later leader always has a larger term.
    public var term: UInt64

    /// Creates a value. Plugins need this only in tests.
    public init(term: UInt64) { self.term = term }
}

/// An error of `LeaseAccess` or `TopicAccess`.
public struct ControllerServiceError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The kind of error.
    @nonexhaustive public enum Code: Sendable, Hashable {
        /// Another holder has the lease, and the time to wait for it is over.
        case leaseHeld
        /// The lease was lost, or could not be extended in time.
        case leaseLost
        /// An argument is not valid, for example because a name is too long.
        case notValid
        /// The cluster did not answer in time, for example because it has no leader.
        case unavailable
    }

    /// The kind of error.
    public var code: Code
    /// One sentence that describes the error.
    public var description: String

    /// Creates an error. Plugins need this only in tests.
    public init(_ code: Code, _ description: String) {
        self.code = code
        self.description = description
    }
}
