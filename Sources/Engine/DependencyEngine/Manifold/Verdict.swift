/// An error that a start function or a worker throws to tell the engine what to do.
///
/// The closure of `Manifold.computed` counts as a start function, and that of `Manifold.job` as a worker.
public enum Verdict: Error, Sendable, CustomStringConvertible {
    /// Something that the worker needs does not exist. The text says what is missing. The manifold stays down until you
    /// call `Engine.resume(_:)` or one of its inputs, even a deferred one, becomes ready again. This is not counted as
    /// a failure.
    case missing(String)
    /// The worker must restart immediately. The text is the reason. The workers that use the output of this worker
    /// restart too. This is not counted as a failure.
    ///
    /// To prevent an endless loop of fast restarts, only the first five restarts at short intervals are immediate. The
    /// engine delays further ones as it does after a failure, and logs a warning.
    case bounce(String)
    /// The manifold is no longer needed. The engine removes it.
    case uninstall
    /// The worker has failed, and the engine waits for this time before the next attempt. Use this, for example, if a
    /// server has asked its clients to wait.
    ///
    /// The delay does not end early when an input becomes ready, and does not grow with the number of failures. It is at
    /// least `RestartPolicy.firstDelay`. By default, it can be up to 20 % longer (see `RestartPolicy.jitter`). Times above 100
    /// years are shortened to 100 years.
    case retry(after: Duration, because: any Error)
    /// The whole engine shuts down. `Engine.run` throws an `EngineError.fatal` that contains this error, unless another
    /// error has priority (see `RankedError`).
    case fatal(any Error)

    /// One sentence for the log.
    public var description: String {
        switch self {
        case .missing(let what): "missing: \(what)"
        case .bounce(let reason): "bounce: \(reason)"
        case .uninstall: "uninstall"
        case .retry(let delay, let error): "retry after \(delay): \(error)"
        case .fatal(let error): "fatal: \(error)"
        }
    }
}

/// How the engine reacts to an error of a manifold. See `Manifold.classifying(_:)`.
public enum FailureClass: Sendable, Hashable {
    /// Count a failure, and try again after the delay of the restart policy. This is the default.
    case retry
    /// Count a failure, and try again after this time. This has the same effect as `Verdict.retry(after:because:)`.
    case retryAfter(Duration)
    /// Do not try again, because that would not help. The manifold stays down until you call `Engine.resume(_:)` or one
    /// of its inputs, even a deferred one, becomes ready again. The text is the reason. This is not counted as a
    /// failure.
    case park(String)
    /// Restart the manifold immediately. This has the same effect as `Verdict.bounce`.
    case bounce
    /// Remove the manifold, unless the engine was already stopping the worker when the error was thrown.
    /// `Verdict.uninstall` removes the manifold in both cases.
    case uninstall
    /// Shut down the whole engine. This has the same effect as `Verdict.fatal`: an `ExitStatusError` determines the exit status
    /// of the process.
    case fatal
}

/// An error with a rank. If several errors end an engine, `Engine.run` throws the one with the highest rank.
///
/// If several errors have the highest rank, `Engine.run` throws the first of them. The others are logged and listed in
/// `Engine.fatalErrors`. An error that does not conform to this protocol has rank 0. If the engine ends because a
/// manifold failed too often, the rank of the manifold's last error is used.
public protocol RankedError: Error {
    /// The rank. An error with a higher rank has priority.
    var rank: Int { get }
}
