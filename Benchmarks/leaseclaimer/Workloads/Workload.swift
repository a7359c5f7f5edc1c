import NIOCore

/// Decides which operations a `LoadLoop` sends, and processes the answers. All methods are called on the event loop of
/// the `LoadLoop`.
protocol Workload: AnyObject {
    /// The counters since the start of the measurement.
    var statistics: Statistics { get }
    /// Whether all operations have ended, and the workload will not send any more.
    var isDone: Bool { get }

    /// Prepares the cluster for the measurement. For example, `OpenWorkload` claims the leases that it will extend.
    /// This method is called repeatedly, until it returns true.
    func prepare(now: Instant) throws(LoadError) -> Bool
    /// Starts the measured part of the run. The first operations are due at the time `start` or later.
    func start(at start: Instant, now: Instant)
    /// Ends the run. From now on, the workload only completes operations that it has already started.
    func end(now: Instant)

    func connectionOpened(_ connection: LoadConnection, now: Instant)
    /// Called when a timer that the workload has set is due.
    func timerFired(_ index: Int32, generation: UInt32, now: Instant)
    /// Called when a controller has answered a call. There is one answer for each operation of the call, in the same
    /// order.
    func received(_ answers: [Answer], for call: Call, now: Instant)
    /// Called when a whole call has failed, so that there are no answers to its operations.
    func failed(_ call: Call, _ failure: CallFailure, now: Instant)
    /// Called when a call has been answered or has timed out. If the connection had too many unanswered calls before,
    /// the workload can now send another one. Not called if the connection was lost.
    func callEnded(on connection: LoadConnection, now: Instant)
}

extension Workload {
    func prepare(now: Instant) throws(LoadError) -> Bool { true }
    func connectionOpened(_ connection: LoadConnection, now: Instant) {}
    func callEnded(on connection: LoadConnection, now: Instant) {}
}
