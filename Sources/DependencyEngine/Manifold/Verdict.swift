import HoldfastUtilities
import Logging

/// Tells the engine how to react to a problem. Start functions and workers throw it, and `Manifold.classifying(_:)`
/// returns it for other errors.
///
/// The closure of `Manifold.computed` counts as a start function, and that of `Manifold.job` as a worker.
@nonexhaustive public enum Verdict: Error, Sendable, CustomStringConvertible {
    /// Stops the manifold without a restart, because trying again would not help. The text is the reason. The manifold
    /// stays down until you call `Engine.resume(_:)` or one of its inputs, even a deferred one, becomes ready again.
    /// This is not counted as a failure. If `Manifold.classifying(_:)` returns this verdict for an error, the engine
    /// logs and reports that error.
    ///
    /// If the manifold was still starting, and an input became ready during that start, the engine starts the manifold
    /// again at once, because it may have just missed that input.
    case park(String)
    /// The worker must restart immediately. The text is the reason. The workers that use the output of this worker
    /// restart too. This is not counted as a failure.
    ///
    /// To prevent an endless loop of fast restarts, only the first five restarts at short intervals are immediate. The
    /// engine delays further ones as it does after a failure, and logs a warning.
    case bounce(String)
    /// The worker has failed, and the engine waits for this time before the next attempt. Use this, for example, if a
    /// server has asked its clients to wait.
    ///
    /// The delay does not end early when an input becomes ready, and does not grow with the number of failures. It is
    /// at least `RestartPolicy.firstDelay`. By default, it can be up to 20 % longer (see `RestartPolicy.jitter`). Times
    /// above 100 years are shortened to 100 years.
    case retry(after: Duration, because: any Error)
    /// The whole engine shuts down. `Engine.run` throws an `EngineError.Code.fatal` that contains this error, unless
    /// another error came first. An `ExitStatusError` determines the exit status of the process.
    case fatal(any Error)

    /// One sentence for the log.
    public var description: String {
        switch self {
        case .park(let reason): "park: \(reason)"
        case .bounce(let reason): "bounce: \(reason)"
        case .retry(let delay, let error): "retry after \(delay): \(error.readableText)"
        case .fatal(let error): "fatal: \(error.readableText)"
        }
    }
}

/// Logs and ignores an error that was thrown after the engine cancelled the work. Libraries often report a cancellation
/// as an error of their own.
///
/// Throws the error if it is a `Verdict`, or if `classify` makes it fatal.
func ignoreAfterCancellation(_ error: any Error, classify: (@Sendable (any Error) -> Verdict?)?, logger: Logger) throws
{
    if error is CancellationError { return }
    if error is Verdict { throw error }
    if case .fatal(let cause)? = classify?(error) { throw Verdict.fatal(cause) }
    logger.info("the cancelled work has finished with: \(error.readableText)")
}
