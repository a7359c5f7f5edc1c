import HoldfastUtilities

/// A message to the engine from a worker, a timer or a caller. `EngineMachine` decides how the engine reacts to it.
package enum EngineMessage: Sendable {
    case run
    /// The engine's timer for this time has fired. `EngineMachine` then handles all deadlines that have passed, not
    /// only this one.
    case timer(Duration)
    case shutdown(ShutdownKind)
    case request(OperatorRequest, [ManifoldID])
    /// Takes back the requests for jobs that need a request that have not begun.
    case withdraw([ManifoldID])
    case bouncePrefix(String)
    case parkPrefix(String)
    case resumePrefix(String)
    /// A call of `Engine.withValue` no longer uses the output of this manifold.
    case loanEnded(ManifoldID, wasAbandoned: Bool)
    /// Treat the running worker as if it had thrown this error.
    indirect case fail(ManifoldID, MachineFailure)
    /// A message from a start function or a worker. The generation shows whether the message comes from the current
    /// worker or from an earlier one.
    case worker(ManifoldID, generation: Int, WorkerMessage)
}

/// What a start function or a worker reports to the engine.
package enum WorkerMessage: Sendable {
    /// The start function returned a worker, or a `StandbyWorker` has finished waiting. The output is nil if the worker
    /// is not ready yet.
    case started(output: (any Output)?)
    case ready(output: (any Output)?)
    /// The start function returned a worker that begins as a standby; see `StandbyWorker`.
    case standby
    case finishedDraining
    /// The worker has got a permit, such as a lease, which covers its dependents.
    case holdsPermit
    /// The lease that the worker works under is lost (see `Permit`), so the engine must cancel the worker now.
    case lostPermit
    /// The engine must cancel the loans of the worker's output now: `run` has ended, or a lease that covers it is lost.
    case cancelsLoans
    /// The worker returned after the request to drain or to stop.
    case ended
    // The following cases are rare. `indirect` stores their values separately, so that all other messages use less
    // memory.
    /// The start function or the worker threw an error.
    indirect case failed(MachineFailure)
    /// The worker requests a restart, because its lease is running out. The text is the reason.
    indirect case requestsBounce(String)
    /// The worker is not ready yet, and reports what it waits for.
    indirect case waits(for: String, onPurpose: Bool = false)
    /// The probe of a worker that is not ready yet has failed with this text.
    indirect case probeFailed(String)
    /// The start function or the worker waits for the deferred input with this name.
    indirect case awaitsInput(String)
    /// Something is wrong with the worker, but it continues to run. The text continues a sentence that begins with the
    /// name of the manifold.
    indirect case warns(String)
    /// The worker is degraded for this reason, or has recovered if the reason is nil.
    indirect case degraded(String?)
    /// `ExternalWork` under a permit is being stopped, and the worker runs it or holds that permit.
    indirect case externalWorkIsEnding(ObjectIdentifier, survivor: String?)
    indirect case externalWorkEnded(ObjectIdentifier)
    /// The worker asks for this much time from now to become ready or to stop; see
    /// `WorkerContext.extendTimeLimit(by:)`.
    indirect case needsTime(Duration)
    /// The worker sets the longest time between two of its heartbeats; see `WorkerContext.expectHeartbeats(within:)`.
    indirect case heartbeatLimit(Duration)
    /// The holder of a permit must step down if none of the workers that need it works for this time.
    indirect case stepsDown(after: Duration)
    /// A periodic worker has started.
    indirect case awaitsRounds(Cadence)
    /// A round of a periodic worker has ended, with this failure if it has thrown an error.
    indirect case roundEnded(MachineFailure?)
    /// The worker has failed, but continues until it is asked to stop.
    indirect case hasFailed(MachineFailure)
}

/// A request to change the state of manifolds. The methods of `Engine` with the same names send these requests.
package enum OperatorRequest: String, Sendable {
    case bounce, park, resume
}

package enum ShutdownKind: Sendable, Hashable {
    /// Ask all workers to finish their current work, and then to stop. Cancel a worker only if it does not end in time.
    case graceful
    /// Stop all workers without letting them finish their current work. Cancel each worker as soon as it is asked to
    /// stop.
    case cancelled
}

/// An error of a start function or a worker. `kind` determines how the engine reacts to it.
package struct MachineFailure: Sendable {
    package enum Kind: Sendable, Hashable {
        case failed, parked, bounce, fatal
    }

    package var kind: Kind
    package var message: String
    /// The shortest delay before the next attempt to start. Only errors of the kind `failed` use this.
    package var retryAfter: Duration?
    /// If a liveness check has failed, how long the worker was stuck before that. This time does not count as healthy
    /// for `RestartPolicy.healthyAfter`.
    package var stuckFor: Duration?
    /// The original error. If it is fatal for the engine, `EngineError.Code.fatal` contains it.
    var cause: (any Error)?

    /// Whether this failure counts as a clean stop if the engine is shutting down; see `ExitError`.
    var isNormalInShutdown = false
    /// Whether a program has exited after successful work, and should restart after the shortest delay; see
    /// `ExitError`.
    var isEndOfBatch = false

    /// Whether something went wrong. False if the worker has only asked to be restarted or parked.
    var isError: Bool { [.failed, .fatal].contains(self.kind) || self.kind == .parked && self.cause != nil }

    package init(kind: Kind, message: String, retryAfter: Duration? = nil, stuckFor: Duration? = nil) {
        self.stuckFor = stuckFor
        self.kind = kind
        self.message = message
        self.retryAfter = retryAfter
    }
}

/// An error that reports that a worker or its external program has ended by itself. Its properties tell the engine when
/// this end is not a failure.
package protocol ExitError: Error {
    /// Whether this end counts as a clean stop if the engine is shutting down.
    var isNormalInShutdown: Bool { get }
    /// Whether the program has done some work and succeeded, so that it restarts after the shortest delay.
    var isEndOfBatch: Bool { get }
}

extension MachineFailure {
    /// Classifies an error. Do not call this on the engine's actor, because `classify` is the user's code and may
    /// block.
    init(_ error: any Error, classify: (@Sendable (any Error) -> Verdict?)? = nil) {
        var cause: (any Error)? = error is Verdict ? nil : error
        switch error as? Verdict ?? classify?(error) {
        case nil:
            self.init(kind: EngineError.Code.tenureEnded ~= error ? .bounce : .failed, message: error.readableText)
        case .park(let reason): self.init(kind: .parked, message: reason)
        case .bounce(let reason): self.init(kind: .bounce, message: reason)
        case .retry(let delay, let error):
            self.init(kind: .failed, message: error.readableText, retryAfter: delay)
            cause = error
        case .fatal(let error):
            self.init(kind: .fatal, message: error.readableText)
            cause = error
        }
        self.cause = cause
        self.message = KnownSecrets.hide(in: self.message)
        self.isNormalInShutdown =
            (error as? any ExitError)?.isNormalInShutdown == true || Self.isRefusalOfShutdown(error)
        self.isEndOfBatch = self.retryAfter == nil && (error as? any ExitError)?.isEndOfBatch == true
    }

    /// Whether the error means that an engine has rejected a call because of its shutdown. A worker can make such a
    /// call just before it is asked to stop.
    static func isRefusalOfShutdown(_ error: any Error) -> Bool { EngineError.Code.ended ~= error }
}

/// An action that `EngineMachine` has decided on, and that the engine must carry out.
package enum MachineAction: Sendable {
    /// Call the start function with the current values of the manifold's inputs.
    case start(ManifoldID, generation: Int)
    /// Store the output of this manifold in its `OutputCell`, where the handles of other workers read it.
    case publish(ManifoldID)
    /// Remove the output of this manifold from its `OutputCell`, because other workers must no longer use it.
    case retract(ManifoldID)
    /// Let a periodic worker do one round.
    case beginRound(ManifoldID)
    /// Update the metrics of a periodic worker.
    case roundFailed(ManifoldID), lastRunIsKnown(ManifoldID)
    case drain(ManifoldID)
    case stop(ManifoldID)
    /// Cancel the start function, but not the worker that it may still return.
    case cancelStart(ManifoldID)
    case cancel(ManifoldID)
    /// Stop waiting for a worker or start function that does not end.
    case abandon(ManifoldID)
    /// Cancel the calls of `Engine.withValue` that use the output of this manifold.
    case cancelLoans(ManifoldID)
    /// Stop waiting for those calls.
    case abandonLoans(ManifoldID)
    /// These workers have begun to stop. The engine must check whether they wait for a task that waits for them.
    case stopsBegan([ManifoldID])
    /// Remove the references to a worker or start function that has ended, so that its memory is released.
    case ended(ManifoldID)
    /// The manifold was removed or parked, or has become a standby. The engine must check whether a waiting call of
    /// `Engine.ready` or `Engine.withValue` now has to throw an error.
    case obstacle(ManifoldID)
    case event(MachineEvent)
    indirect case finished(MachineOutcome)
}

/// How the engine ended.
package enum MachineOutcome: Sendable, Hashable {
    case completed
    case fatal(ManifoldID, String)
    case budgetSpent(ManifoldID, code: Int32, String)
}

/// An error that ends the engine. More such errors can occur during the shutdown.
struct FatalError: Sendable {
    let outcome: MachineOutcome
    let cause: (any Error)?
}
