import HoldfastUtilities

/// The index of a name in `EngineMachine.nodes`. A name keeps its index for as long as it is installed or needed.
package typealias ManifoldID = Int

/// What `EngineMachine` stores for one manifold: its declaration, its inputs and dependents, and its current state. A
/// manifold that is not installed also has a node if others need it, or if it was removed.
package struct MachineNode: Sendable {
    package struct Input: Sendable {
        @Counted package var provider: ManifoldID
        package var kind: InputKind
        /// Whether the worker has waited for this deferred input during its latest start, in
        /// `Deferred.value(within:)`. Becomes false when the provider is ready.
        var isAwaited = false
        /// The resource group that this input comes from, as an index in `EngineMachine.groups`. Nil if the manifold
        /// needs `provider` by its name.
        var group: Int?
        /// Whether the latest worker has run without this member of a group. A restart does not wait for such a member.
        var isMissed = false
        /// The index of the matching entry in the provider's `dependents` or `deferredDependents`.
        var position = 0
        /// Which generation of the provider's output the running worker has received. 0 if it has received none.
        var generation = 0

        /// Whether the worker receives a `Deferred`, and so continues to run without the provider.
        package var isHandle: Bool { self.kind == .deferred || self.kind == .after || self.isAlternative }

        /// Whether any other member of the input's group can stand in for the provider.
        var isAlternative: Bool { self.group != nil && self.kind != .optional }

        /// Whether the running worker uses the provider's output, and must therefore end before the provider stops.
        /// Always false for a handle, because the worker can continue without its value.
        package var isInUse: Bool { self.generation != 0 }
    }

    /// A manifold that needs this one. `input` is the index of the dependency in that manifold's `inputs`.
    package struct Dependent: Sendable {
        @Counted package var manifold: ManifoldID
        package var input: Int
        /// Whether the kind of the input is `after`. It is also stored here, so that the engine can find such
        /// dependents quickly.
        var isAfter = false
    }

    /// How far a manifold has come with its start.
    package enum Phase: Sendable, Hashable {
        /// The start function is running. It has not returned a worker yet.
        case starting
        /// The worker is running, but other manifolds cannot use its output yet.
        case started(waitingFor: String?)
        /// The worker is running, and other manifolds can use its output.
        case ready(since: Duration)
    }

    /// Why a manifold must not start, even if its inputs are ready.
    enum Hold: Sendable, Hashable {
        /// The restart delay has not passed yet. If `isFixed` is true, it does not end early when an input becomes
        /// ready.
        case backingOff(until: Duration, isFixed: Bool)
        /// The worker has parked itself with `Verdict.park`. The text is its reason.
        case parkedByVerdict(String)
        case failedTooOften
        case parkedOnRequest
    }

    /// Why the engine stops a worker, and how far this stop has progressed.
    struct Stop: Sendable {
        enum Progress: Sendable, Hashable {
            /// The worker was not asked to stop yet, because other workers still use its output.
            case waitingForDependents
            case requested
            case cancelled
        }

        let reason: StopReason
        /// Whether the stop skips the usual `StopOrder`. An urgent stop does not wait for workers that only have a
        /// `Deferred` handle to this manifold. It still waits for the workers that have received the output directly.
        var isUrgent: Bool
        /// Whether a permit is running out. The `StopOrder` then leaves out the workers that only have a `Deferred`
        /// handle to this manifold, because the permit need not cover them.
        var endsWithPermit = false
        /// Whether the worker has failed its liveness check. The next worker then need not wait for its end.
        var isStuck = false
        var progress = Progress.waitingForDependents
        /// Why the manifold must not restart after its worker has ended. Nil if it may restart.
        var hold: Hold?
    }

    enum State: Sendable {
        /// Neither the start function nor a worker is running.
        case down(Hold?)
        case running(Phase)
        case stopping(Phase, Stop)
    }

    package let name: String
    /// Nil if no manifold with this name is installed.
    @Counted package var manifold: SharedManifold? = nil
    package var inputs: [Input] = []
    /// The manifolds that need this one as a required or optional input.
    package var dependents: [Dependent] = []
    package var deferredDependents: [Dependent] = []

    @Counted var state = State.down(nil)
    /// The timer that limits the current state. It fires when a start or a stop takes too long, or when the delay after
    /// a failure is over.
    var stateTimer: TimerID?
    var settling = Settling()
    /// How many inputs of running workers use the output of this manifold. The count can be above 0 while the manifold
    /// is down, because its dependents may still be running after it has failed.
    var userCount = 0
    var loans = Loans()
    /// Whether the latest worker can call `Engine.withValue`; see `EngineMachine.decideBorrowing`.
    var canBorrow = false
    var permit = PermitState()
    /// Whether the manifold is removed or replaced as soon as its worker has ended.
    var isBeingRemoved = false
    /// Whether the manifold was parked individually, and not only through its prefix. If so, it stays parked when the
    /// prefix is resumed.
    var hasOwnPark = false
    /// When the latest start or stop began.
    var changeBegan = Duration.zero
    /// Whether an input has become ready since the latest start began.
    var hasNewInput = false
    /// The index of the input that has last delayed the start. The next search for such an input begins there.
    var delayingInput = 0
    /// Whether the worker is a standby that still waits, for example for a lease; see `StandbyWorker`.
    var isStandby = false
    /// What the worker waits for, if it has reported that it waits on purpose as a standby. Nil otherwise. See
    /// `WorkerContext.waits(for:onPurpose:)`.
    var offReason: String?
    /// Why the latest worker is degraded; see `WorkerContext.degraded(_:)`. It counts only while the worker runs.
    var degradation: String?
    /// The later deadline that the worker has requested for becoming ready or for stopping; see
    /// `WorkerContext.extendTimeLimit(by:)`.
    var extendedUntil = Duration.zero

    /// How often a manifold with this name was started. This number also identifies the latest worker.
    package var generation = 0
    /// How often the start function has returned a worker since the manifold was installed.
    var startCount = 0
    var abandoned = Abandoned()
    var failures = FailureCounts()
    /// Why a worker or start function last failed, ended by itself or asked for a restart. Nil if that never happened.
    var endReason: String?
    /// What went wrong when the previous worker had to stop. Nil if it stopped cleanly, or ended by itself.
    var stopError: String?

    init(name: String) {
        self.name = name
    }
}

/// Counts the failures of one manifold.
struct FailureCounts: Sendable {
    /// The number of failures in a row. The count begins again after the manifold was ready for some time (see
    /// `RestartPolicy.healthyAfter`) or was resumed.
    var inARow = 0
    /// The number of all failures since the manifold was installed.
    var total = 0
    /// How often in a row the manifold itself has asked for a restart shortly after the previous time. See
    /// `EngineMachine.delayAfterBounce`.
    var quickBounces = 0
    /// When the latest failure occurred.
    var lastAt = Duration.zero
    @CompactDuration var lastBounceAt: Duration?
    var lastDelay = Duration.zero
    var lastError: String?
    /// The longest time for which a worker was ready before one of the failures in a row. Only short times count.
    var longestShortRun = Duration.zero

    /// Whether `forgetLatest` would change nothing.
    var isForgotten: Bool {
        self.inARow == 0 && self.quickBounces == 0 && self.lastError == nil && self.lastDelay == .zero
    }

    /// Resets the numbers of failures and quick restarts in a row, and removes the last error. `total` does not change.
    mutating func forgetLatest() {
        self.inARow = 0
        self.quickBounces = 0
        self.lastError = nil
        self.lastDelay = .zero
        self.longestShortRun = .zero
    }
}

package enum StopReason: Sendable, Hashable {
    case bounceRequested
    case bounceRequestedByWorker
    case settingsChanged
    case inputRedeclared
    case inputStopped(ManifoldID)
    case optionalInputsChanged
    case failed
    case startTooSlow
    case readyTooSlow
    case parked
    case withoutWork
    case uninstalled
    case replaced
    case shutdown
}

/// Stores the declaration of a manifold in an object, because a reference is faster to copy than the declaration. The
/// properties of the declaration can be read directly from this object.
@dynamicMemberLookup
package final class SharedManifold: Sendable {
    package let value: Manifold

    init(_ value: Manifold) {
        self.value = value
    }

    /// Reads a property of the declaration. With inlining, this is as fast as a direct access.
    @inline(__always)
    package subscript<Property>(dynamicMember path: KeyPath<Manifold, Property>) -> Property {
        self.value[keyPath: path]
    }
}

// `EngineMachine` uses these short properties to read a node. If it used longer expressions instead, Swift would
// sometimes copy the whole node.
extension MachineNode {
    /// How far the manifold has come with its start, even if it is stopping now. Nil if it is down. If a ready worker
    /// has failed, this is `started` until the worker has ended, because its output must no longer be used.
    package var phase: Phase? {
        switch self.state {
        case .down: nil
        case .running(let phase), .stopping(let phase, _): phase
        }
    }

    /// Whether a manifold has this one as an input.
    var isNeeded: Bool { !self.dependents.isEmpty || !self.deferredDependents.isEmpty }

    /// Whether the start function or a worker is running.
    package var hasInstance: Bool { if case .down = self.state { false } else { true } }
    var isRunning: Bool { if case .running = self.state { true } else { false } }

    var isStopping: Bool { if case .stopping = self.state { true } else { false } }
    var needsRequestForEachRun: Bool { self.manifold?.isRepeatable == false }
    var isJob: Bool { self.manifold?.isJob == true }
    var isUnrequested: Bool { self.manifold?.startsOnRequest == true && self.hold == .parkedOnRequest }
    var hasHeldPermit: Bool { self.permit.holding != .never }
    var isLeadership: Bool { self.manifold?.form == .permit }
    var followsPermit: Bool { self.isLeadership || self.permit.causedStop }

    /// Whether the manifold stays down for an unknown time, although it has no `Hold`.
    var isBlocked: Bool { self.abandoned.delaysStart || self.permit.isAbstaining }

    var endsWithPermit: Bool { if case .stopping(_, let stop) = self.state { stop.endsWithPermit } else { false } }

    /// Whether the worker is stopped because it or the work under its permit has failed. A worker that has ended a
    /// batch of work does not count as failed. It is recognized by its number of failures in a row, which is 0.
    var stopFollowsFailure: Bool {
        guard case .stopping(_, let stop) = self.state, !self.permit.hasSteppedDown else {
            return self.permit.hasSteppedDown
        }
        return (stop.reason == .failed || stop.reason == .readyTooSlow) && self.failures.inARow > 0
    }

    /// Whether the worker was asked to end, or the start function was cancelled.
    package var isStopRequested: Bool {
        if case .stopping(_, let stop) = self.state { stop.progress != .waitingForDependents } else { false }
    }

    /// Whether other manifolds may start with the output of this one.
    package var isReady: Bool { if case .running(.ready) = self.state { true } else { false } }

    /// Whether deferred handles contain the output.
    ///
    /// When a manifold must stop, `isReady` becomes false immediately. But the workers that use its output must end
    /// first, and until then, deferred handles still contain the output.
    package var isPublished: Bool {
        switch self.state {
        case .running(.ready): true
        case .stopping(.ready, let stop): stop.progress == .waitingForDependents
        default: false
        }
    }

    /// Whether this is a job whose work is done. It no longer uses its inputs.
    var isFinishedJob: Bool { self.isReady && self.isJob }

    /// Whether the worker has become ready, even if it is stopping now.
    var wasReady: Bool { self.readySince != nil }

    /// Whether the output has another type than `Void`.
    var providesValue: Bool { self.manifold.map { $0.outputType != Void.self } ?? false }

    var readySince: Duration? { if case .ready(let since)? = self.phase { since } else { nil } }

    var hold: Hold? {
        switch self.state {
        case .down(let hold): hold
        case .running: nil
        case .stopping(_, let stop): stop.hold
        }
    }

    /// The end of the current restart delay. Nil if there is none.
    var retryAt: Duration? { if case .backingOff(let until, _)? = self.hold { until } else { nil } }

    /// Whether the manifold can start as soon as its required inputs are ready and the engine runs.
    var mayStart: Bool {
        guard case .down(nil) = self.state, !self.abandoned.delaysStart else { return false }
        // Other workers may still use the output of the previous worker. They must end before the next worker starts.
        return self.userCount == 0 && self.loans.count == 0 && self.manifold != nil && !self.isBeingRemoved
    }

    /// Whether the manifold is likely to be ready soon: it is installed, and nothing such as a failure or a request
    /// keeps it down.
    var isExpected: Bool {
        self.manifold != nil && !self.isReady && !self.isBeingRemoved && self.hold == nil && !self.isOff
            && !self.isBlocked
    }

    var isOff: Bool { self.offReason != nil }

    /// Whether the manifold is starting, stopping or waiting for more changes of its optional inputs.
    var isMoving: Bool {
        if self.settling.timer != nil { return true }
        return switch self.state {
        case .down, .running(.started), .running(.ready): false
        case .running(.starting): !self.isOff
        case .stopping: true
        }
    }

    var policy: RestartPolicy { self.manifold?.policy ?? .standard }
    var stopDeadlines: StopDeadlines { self.manifold?.deadlines ?? StopDeadlines() }
    var readiness: Readiness { self.manifold?.readiness ?? .started }
}
