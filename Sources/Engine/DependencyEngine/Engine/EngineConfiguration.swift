public import Logging

/// The settings of an engine. The default values suit a service that is managed by systemd.
public struct EngineConfiguration: Sendable, Hashable {
    /// When an optional input of a running manifold becomes ready, the engine waits for this time before it restarts
    /// the manifold. If more optional inputs become ready in the meantime, one restart is enough for all of them. The
    /// engine also delays the start of a manifold by up to this time if its optional inputs are likely to change soon.
    public var settleWindow: Duration
    /// The time limit for a start function. If it takes longer, it is cancelled, which counts as a failure.
    /// `Manifold.starting(within:)` sets another limit for one manifold.
    public var startDeadline: Duration
    /// A time limit for the whole shutdown. By default there is none, and each worker gets its own time to stop.
    ///
    /// After three quarters of this time, the engine cancels all remaining workers at once, so they can lose data.
    public var shutdownDeadline: Duration?
    /// The seed for the random part of restart delays. With the same seed, a test gets the same delays in each run.
    public var seed: UInt64
    /// Lines below the log level, for example debug messages, are not logged. But the engine keeps the latest ones of
    /// each worker, up to this number, and logs them if the worker fails with a new error. 0 means that none are kept.
    public var flightRecorderLines: Int
    /// The lowest level of the lines that are kept for a failure. With `trace`, this includes the many lines that some
    /// libraries write at this level.
    public var flightRecorderLevel: Logger.Level
    /// Whether the log and the reports are for people who run programs, and know nothing about engines and workers.
    package var speaksOfPrograms = false

    /// Creates a configuration.
    public init(
        settleWindow: Duration = .milliseconds(50),
        startDeadline: Duration = .seconds(30),
        shutdownDeadline: Duration? = nil,
        seed: UInt64 = .random(in: .min ... .max),
        flightRecorderLines: Int = 16,
        flightRecorderLevel: Logger.Level = .debug
    ) {
        self.settleWindow = settleWindow
        self.startDeadline = startDeadline
        self.shutdownDeadline = shutdownDeadline
        self.seed = seed
        self.flightRecorderLines = flightRecorderLines
        self.flightRecorderLevel = flightRecorderLevel
    }

    /// Describes the first value that is not valid. Nil if all values are valid.
    package var problem: String? {
        if self.settleWindow < .zero { return "the settle window of \(self.settleWindow) is negative" }
        if self.startDeadline <= .zero { return "the start deadline of \(self.startDeadline) is not above zero" }
        if let limit = self.shutdownDeadline, limit < .zero { return "the shutdown deadline of \(limit) is negative" }
        return nil
    }
}
