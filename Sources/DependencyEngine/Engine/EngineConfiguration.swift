import HoldfastUtilities

/// The settings of an engine. The default values suit a service that is managed by systemd.
public struct EngineConfiguration: Sendable, Hashable {
    /// When an optional input of a running manifold becomes ready, the engine waits for this time before it restarts
    /// the manifold. If more optional inputs become ready in the meantime, one restart is enough for all of them. The
    /// engine also delays the start of a manifold by up to this time if its optional inputs are likely to change soon.
    /// The restart waits for longer while a provider is starting, or is about to restart.
    public var settleWindow: Duration
    /// The time limit for a start function. If it takes longer, it is cancelled, which counts as a failure.
    /// `Manifold.starting(within:)` sets another limit for one manifold.
    public var startDeadline: Duration
    /// The time limit for a whole shutdown. Nil means that only the limits of each worker apply, which is the default.
    ///
    /// The engine keeps the last fifth of this time, at most 5 s, for releasing leases and for stopping the workers
    /// that are `Manifold.outermost()`. It cancels slow workers twice that long before the end. A lease whose covered
    /// work has not ended is left to expire.
    public var shutdownDeadline: Duration?
    /// The seed for the random part of restart delays. With the same seed, a test gets the same delays in each run.
    public var seed: UInt64
    /// Whether the exit of this process ends its container, so that the kernel kills all other processes.
    package var endsContainer = hasProcessIDOne
    /// Whether the engine ends when it abandons a worker of its reloadable graph that is not quarantinable. The process
    /// can then restart.
    package var endsAfterAbandoning: Bool = false

    /// Creates a configuration.
    public init(
        settleWindow: Duration = .milliseconds(50),
        startDeadline: Duration = .seconds(30),
        seed: UInt64 = .random(in: .min ... .max)
    ) {
        self.settleWindow = settleWindow
        self.startDeadline = startDeadline
        self.seed = seed
    }

    /// Creates a configuration with a time limit for the whole shutdown.
    public init(
        settleWindow: Duration = .milliseconds(50),
        startDeadline: Duration = .seconds(30),
        shutdownDeadline: Duration?,
        seed: UInt64 = .random(in: .min ... .max)
    ) {
        self.init(settleWindow: settleWindow, startDeadline: startDeadline, seed: seed)
        self.shutdownDeadline = shutdownDeadline
    }

    /// Describes the first value that is not valid. Nil if all values are valid.
    package var problem: String? {
        if self.settleWindow < .zero { return "the settle window of \(self.settleWindow) is negative" }
        if self.startDeadline <= .zero { return "the start deadline of \(self.startDeadline) is not above zero" }
        if let limit = self.shutdownDeadline, limit <= .zero {
            return "the shutdown deadline of \(limit) is not above zero"
        }
        return nil
    }
}
