/// How a manifold restarts after failures.
///
/// After the first failure, the engine waits for `firstDelay` before it starts the manifold again. Each further failure
/// multiplies the delay by `factor`, up to `maximumDelay`. `jitter` changes the delays at random. A delay ends early if
/// a required or optional input of the manifold becomes ready, unless only its lease has returned. But a delay that
/// the manifold has asked for with `Verdict.retry(after:because:)`, or that follows repeated bounces, never ends early.
///
/// By default, the engine tries again for as long as the process runs, at least once a minute. To limit the number of
/// failures, set `budget`. `Engine.install` throws an error if a value of the policy is not valid.
public struct RestartPolicy: Sendable, Hashable {
    /// What happens after `budget` failures in a row.
    @nonexhaustive public enum Exhausted: Sendable, Hashable {
        /// The manifold stays down until you call `Engine.resume(_:)`, or one of its required or optional inputs
        /// becomes ready again.
        case park
        /// The engine shuts down, and `Engine.run` throws `EngineError.Code.budgetSpent` with this exit code.
        /// `Engine.runAndExit` ends the process with it.
        case endEngine(code: Int32)
    }

    /// The delay after the first failure.
    public var firstDelay: Duration
    /// The number by which the delay is multiplied after each further failure. It must be at least 1.
    public var factor: Double
    /// The longest delay, including the random change by `jitter`. Only a delay that an error asks for can be longer
    /// (see `Verdict.retry(after:because:)`).
    public var maximumDelay: Duration
    /// How much delays are changed at random, as a fraction from 0 to 1. For example, 0.2 makes a delay up to 20 %
    /// shorter or longer. A delay that an error asks for (see `Verdict.retry(after:because:)`) is never made shorter.
    public var jitter: Double
    /// How long a manifold must be ready until its earlier failures no longer count. If twice its last restart delay is
    /// longer, that time applies instead.
    public var healthyAfter: Duration
    /// After this number of failures in a row, `exhausted` decides what happens next. For example, a budget of 4 allows
    /// the first attempt and three retries. The number must be at least 1. Nil means that there is no limit.
    public var budget: Int?
    /// What happens after `budget` failures in a row.
    public var exhausted: Exhausted

    /// Creates a policy. The default values are those of `standard`.
    public init(
        firstDelay: Duration = .seconds(1),
        factor: Double = 2,
        maximumDelay: Duration = .seconds(60),
        jitter: Double = 0.2,
        healthyAfter: Duration = .seconds(60),
        budget: Int? = nil,
        exhausted: Exhausted = .park
    ) {
        self.firstDelay = firstDelay
        self.factor = factor
        self.maximumDelay = maximumDelay
        self.jitter = jitter
        self.healthyAfter = healthyAfter
        self.budget = budget
        self.exhausted = exhausted
    }

    /// The default policy. The delays grow from 1 s to 60 s, and the number of attempts is not limited.
    public static var standard: RestartPolicy { RestartPolicy() }

    /// The manifold is parked after the first failure (see `Exhausted.park`). Use this for workers whose failures need
    /// an operator.
    public static var never: RestartPolicy { RestartPolicy(budget: 1) }

    /// Describes the first value that is not valid. Nil if all values are valid.
    var problem: String? {
        if self.firstDelay < .zero { return "a restart's first delay of \(self.firstDelay) is negative" }
        if self.maximumDelay < .zero { return "a restart's maximum delay of \(self.maximumDelay) is negative" }
        if self.healthyAfter < .zero { return "the healthy time of \(self.healthyAfter) is negative" }
        // These conditions also reject NaN, because all comparisons with NaN are false.
        guard self.factor >= 1, self.factor.isFinite else {
            return "a restart's factor of \(self.factor) is not 1 or more"
        }
        guard self.jitter >= 0, self.jitter <= 1 else {
            return "a restart's jitter of \(self.jitter) is not within 0 and 1"
        }
        if let budget = self.budget, budget < 1 {
            return "a budget of \(budget) failures is less than 1, which parks at the first failure"
        }
        if self.budget == nil, self.exhausted != .park {
            return "its restart policy can never shut down the engine, because it has no budget of failures"
        }
        return nil
    }
}

/// Determines when a manifold is ready. From then on, other manifolds can use its output.
@nonexhaustive public enum Readiness: Sendable, Hashable {
    /// The manifold is ready as soon as its start function has returned.
    case started
    /// The manifold is ready when its worker calls `WorkerContext.ready()`. If the worker does not do that within this
    /// time after the start function has returned, the manifold has failed. Nil means no limit.
    case signalled(within: Duration?)
    /// The manifold is ready when the closure that was declared as `ready:` returns without an error.
    ///
    /// The engine calls this closure repeatedly until it succeeds. The first pause is 50 ms, and the pauses grow until
    /// the interval between calls is `every`. The manifold fails if the closure has not succeeded when the time
    /// `within` has passed since the start function returned.
    case probed(every: Duration = .milliseconds(500), within: Duration = .seconds(30))

    /// The manifold is ready when its worker calls `WorkerContext.ready()`, however long that takes.
    public static var signalled: Readiness { .signalled(within: nil) }

    /// How long a worker may take to become ready after the start function has returned it. Nil means that there is no
    /// limit.
    package var deadline: Duration? {
        switch self {
        case .started: nil
        case .signalled(let time): time
        case .probed(_, let time): time
        }
    }

    /// Whether the worker reports that it is ready by calling `WorkerContext.ready()`.
    package var isSignalled: Bool {
        switch self {
        case .signalled(within: _): true
        case .started, .probed: false
        }
    }
}

/// How long a worker may take to end after the engine has asked it to stop.
package struct StopDeadlines: Sendable, Hashable {
    /// The time from the request to stop until the worker's task is cancelled.
    package var graceful = Duration.seconds(10)
    /// The time from the cancellation until the engine abandons the worker and continues without it.
    package var cancelled = Duration.seconds(5)
}
