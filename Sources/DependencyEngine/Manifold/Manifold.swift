/// The declaration of one worker: its name, what it needs, how it starts and what it provides.
public struct Manifold: Sendable {
    /// A worker that was created by the start function, and the closures that the engine calls for it. The closures
    /// hide the type of the worker, so that all manifolds have the same type `Manifold`.
    ///
    /// This is a class to save memory. The task of each worker stores several references to this object, and a
    /// reference is smaller than a copy of all closures.
    package final class StartedWorker: Sendable {
        let worker: any Worker
        /// Returns the value that the worker provides to other manifolds. Called when the worker is ready.
        let output: @Sendable () -> any Output
        /// Checks whether the worker is ready, and throws an error if not. Nil if the manifold was declared without
        /// `ready:`.
        let probe: (@Sendable @concurrent () async throws -> Void)?
        /// Asks the worker for details about itself. Nil if the worker is not a `ReportingWorker`.
        let report: (@Sendable @concurrent () async -> [String: String])?
        /// Whether the worker first waits for something such as a lease, without a time limit; see `StandbyWorker`.
        let isStandby: Bool
        /// Whether the worker's task prefers no executor.
        let usesSwiftThreads: Bool

        init(
            worker: any Worker,
            output: @escaping @Sendable () -> any Output,
            probe: (@Sendable @concurrent () async throws -> Void)? = nil,
            report: (@Sendable @concurrent () async -> [String: String])? = nil,
            isStandby: Bool = false,
            usesSwiftThreads: Bool = false
        ) {
            self.usesSwiftThreads = usesSwiftThreads
            self.worker = worker
            self.output = output
            self.probe = probe
            self.report = report
            self.isStandby = isStandby
        }
    }

    /// The kind of declaration, such as a worker or a job. It determines which readiness and liveness options are
    /// valid.
    package enum Form: Sendable {
        /// The user's code keeps running, and has a `WorkerContext`.
        case worker
        /// The manifold only provides a value, as with `computed`. After the start, none of the user's code runs except
        /// the `ready:` closure.
        case value
        /// The manifold is ready when its work is done. It then no longer uses its inputs, and stays ready if they
        /// restart, but not beyond the end of a `Tenure` that covers it.
        case job
        /// The manifold is ready while it holds a permit.
        case permit
        /// The worker does a round of work whenever the engine says so.
        case periodic
    }

    /// The manifold's name, which is also the name of the resource that it provides.
    public internal(set) var name: String
    /// The prefixes of the blocks `Graph(prefix:) { ... }` that contain the manifold, outermost first, such as
    /// `tenants` and `tenants/north`.
    var prefixes: [String] = []
    /// Whether a worker of the scope `prefix` has installed this manifold, so that the scope's declaration lacks it. An
    /// update of the prefix keeps such a manifold, and the removal of the prefix removes it.
    var isAddedToScope = false
    /// The tenures at whose end the manifold is removed, because they cover the worker that has installed it.
    var tenures: [TenureID] = []
    /// Where the manifold was declared, as `Module/File.swift:line`.
    package var site: String
    /// The file name of the plugin that declares the manifold, or nil if the manifold was compiled into the program.
    package var origin: String?
    /// The resources and groups that the manifold needs.
    package var edges: [InputEdge]

    package let outputType: any Sendable.Type
    var start: @Sendable @concurrent (InputValues) async throws -> StartedWorker
    package var readiness = Readiness.started
    package var deadlines = StopDeadlines()
    @CompactDuration package var startDeadline: Duration? = nil
    @CompactDuration package var drainDeadline: Duration? = nil
    /// Nil unless the manifold was declared with `restart(_:)`.
    package var declaredPolicy: RestartPolicy?
    /// The groups that the manifold is a member of. See `ResourceGroup`.
    package var groups: [GroupEdge] = []
    package var classify: (@Sendable (any Error) -> Verdict?)?
    package var form = Form.worker
    /// Whether the manifold was declared with `ready:`.
    package var hasProbe = false
    /// If set, the probe keeps running at this interval, and the worker is degraded while it keeps failing.
    @CompactDuration package var probeInterval: Duration? = nil
    /// The values of the inputs that are settings. A reload restarts the worker if they differ.
    var settings: [DeclaredSetting] = []
    /// Whether the manifold has the input `.engine`.
    var needsEngine = false
    package var liveness: Liveness?
    /// Whether the manifold was declared with `quarantinable()`.
    package var isQuarantinable = false
    /// Whether a graceful shutdown stops this manifold and its dependents first, before it asks any other worker to
    /// finish its current work. Dependents that have only a deferred input on this manifold are included.
    package var stopsFirst = false
    /// Whether the manifold was declared with `outermost()`.
    package var isOutermost = false
    /// Whether the manifold stays parked after its installation. It starts only when an operator resumes it, or resumes
    /// a manifold that requires it.
    package var startsOnRequest = false
    /// Whether the engine may run this job again by itself, after a failure or a reload or in a new tenure. Otherwise
    /// each run needs a request.
    package var isRepeatable = true
    /// Whether the manifold is one of several equal members of a group, which is named after their prefix. A reload
    /// leaves a ready one running, so that the caller can replace them in turn.
    package var isInterchangeable = false
    /// Whether `settings` determine everything that the closures do, so that `site` says nothing about a change.
    package var isDefinedBySettings = false
    /// Whether the worker and its probe only wait for work outside this process, which ends by its own rules.
    package var isExternal = false
    /// Whether the worker runs a program on a schedule. It is ready between the runs too.
    package var isScheduled: Bool = false
    /// How long a worker must have been ready before it is trusted.
    package var trialTime: Duration = .zero
    /// What a user can do if the worker is not ready in time.
    package var adviceIfSlow: String?
    /// The reason to install the manifold as parked, such as a quarantine. Nil if the manifold may start.
    package var parkReason: String?

    /// Returns a copy that an agent may quarantine: if the worker keeps crashing the process, the agent parks it. The
    /// worker stays parked when the agent restarts.
    ///
    /// Use this for workers that the agent can do without. It is the default for plugins, and has no effect without the
    /// library `EngineAgent`.
    public func quarantinable() -> Manifold { self.with(\.isQuarantinable, true) }

    /// Returns a copy whose worker starts before all others, and stops after them. Use this for an exporter of
    /// telemetry.
    ///
    /// When the engine starts, the other workers wait until this one is ready or has failed, but at most five seconds.
    /// They do not depend on it, so they keep running if it fails, and it does not count for an agent's health. Its
    /// inputs also start first and stop last.
    public func outermost() -> Manifold { self.with(\.isOutermost, true) }

    /// Returns a copy whose worker is restarted if it gets stuck. By default, the engine does not check this.
    public func liveness(_ liveness: Liveness) -> Manifold { self.with(\.liveness, liveness) }

    /// Returns a copy that uses `readiness` to determine when the manifold is ready. The default is `.started`, or
    /// `.probed()` if the manifold was declared with `ready:`.
    public func readiness(_ readiness: Readiness) -> Manifold { self.with(\.readiness, readiness) }

    /// Returns a copy with another restart policy. The default is `.standard`. For a periodic worker, the default delay
    /// is also at most the interval, or one second if that is longer.
    public func restart(_ policy: RestartPolicy) -> Manifold {
        self.with(\.declaredPolicy, policy)
    }

    /// Returns a copy with other time limits for stopping the worker.
    ///
    /// - Parameters:
    ///   - graceful: The time from the request to stop until the worker's task is cancelled.
    ///   - cancelled: The time from the cancellation until the engine abandons the worker. The next worker of this
    ///     manifold still waits for its end, unless it has failed its liveness check.
    public func stopping(graceful: Duration = .seconds(10), cancelled: Duration = .seconds(5)) -> Manifold {
        self.with(\.deadlines, StopDeadlines(graceful: graceful, cancelled: cancelled))
    }

    /// Returns a copy whose start function is cancelled if it takes longer than `deadline`. This counts as a failure.
    /// The default is `EngineConfiguration.startDeadline`.
    public func starting(within deadline: Duration) -> Manifold {
        self.with(\.startDeadline, deadline)
    }

    /// Returns a copy whose worker gets time to finish its current work during a graceful shutdown.
    ///
    /// In a graceful shutdown, the engine first waits until this worker has called `WorkerContext.finishedDraining()`,
    /// but no longer than `deadline`. After that, it begins to stop workers. If several manifolds have such a deadline,
    /// the longest one applies to all of them.
    ///
    /// The time limits of `stopping(graceful:cancelled:)` begin after that.
    ///
    /// Workers without a drain deadline are also asked to finish their work, but the engine does not wait until they
    /// have done so.
    package func draining(upTo deadline: Duration) -> Manifold {
        self.with(\.drainDeadline, deadline)
    }

    /// Returns a copy in which `classify` decides how the engine reacts to an error. If it returns nil, the
    /// restart policy applies.
    ///
    /// `classify` is called once for each error of the start function or the worker, and for each error that is passed
    /// to `Engine.fail`. It may block, because it does not run on the engine's actor.
    ///
    /// `classify` is not called for an error that already is a `Verdict`. It is also
    /// not called if the manifold takes too long to start or to become ready, which always counts as a failure.
    public func classifying(_ classify: @escaping @Sendable (any Error) -> Verdict?) -> Manifold {
        self.with(\.classify, classify)
    }

    /// Returns a copy that is also a member of `group`. Manifolds that need `.all(of: group)` receive the values of all
    /// members that are ready.
    ///
    /// The manifold must provide a value of the group's type. Otherwise, `Engine.install` throws an error that names
    /// both types. For a `ResourceGroup<any Sender>`, declare the manifold with a `Resource<any Sender>`.
    public func joining<Value: Sendable>(
        _ group: ResourceGroup<Value>,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        if self.groups.contains(where: { $0.group == group.name }) { return self }
        let edge = GroupEdge(group: group.name, valueType: Value.self, site: "\(fileID):\(line)")
        return self.with(\.groups, self.groups + [edge])
    }

    package func with<Value>(_ path: WritableKeyPath<Manifold, Value>, _ value: Value) -> Manifold {
        var copy = self
        copy[keyPath: path] = value
        return copy
    }
}

/// The use of a `ResourceGroup` by a manifold. The manifold either is a member of the group, or needs the values of all
/// members.
package struct GroupEdge: Sendable {
    package var group: String
    /// The name of the group as it was written in the declaration, before the engine added a prefix.
    let declaredName: String
    /// The type that the manifold expects for the values of all members. `Engine.install` throws an error if two
    /// manifolds use the group with different types.
    package let valueType: any Sendable.Type
    package let site: String

    init(group: String, valueType: any Sendable.Type, site: String) {
        (self.group, self.declaredName, self.valueType, self.site) = (group, group, valueType, site)
    }
}

extension Manifold {
    /// The groups whose members the manifold needs.
    package var neededGroups: [GroupEdge] {
        self.edges.filter(\.isGroup).map { GroupEdge(group: $0.name, valueType: $0.valueType, site: self.site) }
    }

    /// Describes the first deadline that is not valid. Nil if all deadlines are valid.
    var deadlineProblem: String? {
        if self.deadlines.graceful < .zero || self.deadlines.cancelled < .zero {
            return "a deadline for its stop is negative: \(self.deadlines.graceful), then \(self.deadlines.cancelled)"
        }
        if let deadline = self.startDeadline, deadline <= .zero {
            return "its start deadline of \(deadline) is not above zero"
        }
        if let deadline = self.readiness.deadline, deadline < .zero {
            return "its deadline of \(deadline) to be ready is negative"
        }
        if let deadline = self.drainDeadline, deadline < .zero {
            return "its drain deadline of \(deadline) is negative"
        }
        return self.liveness?.problem ?? self.cadenceProblem
    }

    /// The prefix of the innermost block that contains the manifold, such as `tenants/north` for
    /// `tenants/north/mailer`. Nil outside such blocks.
    var prefix: String? { self.prefixes.last }

    /// The prefix of the scope in which the search for an input begins.
    func scope(of edge: InputEdge) -> String? { self.prefixes.dropLast(edge.skippedScopes).last }

    package var isJob: Bool { self.form == .job }

    package var policy: RestartPolicy {
        if let declared = self.declaredPolicy { return declared }
        var policy: RestartPolicy = .standard
        if let interval = self.interval { policy.maximumDelay = min(max(interval, .seconds(1)), policy.maximumDelay) }
        return policy
    }

    /// Describes the first option that could not work with this declaration, and the remedy. Nil if there is none.
    var optionProblem: String? {
        switch (self.form, self.readiness, self.liveness) {
        case (.job, .started, _), (.job, .probed, _):
            "a job is ready when its work is done; to limit that time, use .readiness(.signalled(within:))"
        case (.job, _, .probed): "a job has no probe; use .liveness(.heartbeat(within:))"
        case (.permit, .started, _), (.permit, .probed, _), (.permit, _, .some):
            "it is ready as long as it is the holder; set the readiness and liveness of the workers that need it"
        case (.periodic, .signalled(within: _), _), (.periodic, .probed, _), (.periodic, _, .probed):
            "a periodic worker is ready at once, and has no probe; to limit a round, use .liveness(.heartbeat(within:))"
        case (.value, .signalled(within: _), _), (.value, _, .heartbeat):
            "a value cannot call ready() or heartbeat(); use a ready: closure, or Manifold.scoped"
        case (_, .probed, _), (_, _, .probed):
            self.hasProbe ? nil : "its readiness or liveness is probed, but it has no probe; add a ready: closure"
        default:
            self.hasProbe
                ? "its ready: closure would never be called; remove it, or use .probed() as its readiness or liveness"
                : nil
        }
    }
}
