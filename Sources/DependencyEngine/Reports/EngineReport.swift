/// The state of an engine and its manifolds at one moment. Its JSON keys, such as `last-error`, do not change between
/// versions.
public struct EngineReport: Sendable, Hashable, Codable {
    /// The state of the engine.
    public var state: EngineState
    /// The states of all installed manifolds, ordered by name. Manifolds that are not installed are included if others
    /// need them.
    public var manifolds: [ManifoldReport]

    /// The report of the manifold called `name`. Nil if no manifold has this name.
    public subscript(name: String) -> ManifoldReport? {
        self.manifolds.first { $0.name == name }
    }
}

/// The state of one manifold.
public struct ManifoldReport: Sendable, Hashable, Codable {
    /// The state of one input.
    public struct InputReport: Sendable, Hashable, Codable {
        /// The name of the provider.
        public var name: String
        /// How the manifold depends on the provider.
        public var kind: InputKind
        /// Whether the provider's value can be used now.
        public var available: Bool
        /// The state of the provider.
        public var state: ManifoldState
        /// The name of the `ResourceGroup` through which the manifold needs the provider. Nil if it needs the provider
        /// directly.
        public var group: String?
    }

    /// The name of the manifold.
    public var name: String
    /// The state of the manifold.
    public var state: ManifoldState
    /// Why the manifold is in this state, as text. Nil if it is ready, unless it is degraded or has
    /// abandoned workers.
    public var reason: String?
    /// The inputs in the order of the declaration. After them follow the members of all groups that the manifold needs.
    public var inputs: [InputReport]
    /// The groups whose members the manifold needs. Nil if there are none.
    public var groups: [String]?
    /// The groups that the manifold is a member of. Nil if there are none.
    public var memberOf: [String]?
    /// How often a manifold with this name was started. This number also identifies the latest worker.
    public var generation: Int
    /// How often the start function has returned a worker since the manifold was installed.
    public var startCount: Int
    /// The number of the attempt to start: 1 for the first, 2 after a failure, 3 after two failures in a row, and so
    /// on. The count begins again, for example, after the manifold was ready for some time (see
    /// `RestartPolicy.healthyAfter`).
    public var attempt: Int
    /// The number of all failures since the manifold was installed.
    public var failureCount: Int
    /// The last error as text. It is removed when the manifold has been ready for some time (see
    /// `RestartPolicy.healthyAfter`) or was resumed.
    public var lastError: String?
    /// The time until the engine tries to start the manifold again, in milliseconds. Nil if there is no restart delay.
    public var retryInMilliseconds: Int?
    /// The time since the manifold became ready, in milliseconds. Nil if it is not ready.
    public var readyForMilliseconds: Int?
    /// The number of workers and start functions that did not end in time and may still run.
    public var abandoned: Int
    /// Where the manifold was declared, as `Module/File.swift:line`. Nil if it is not installed.
    public var declaredAt: String?
    /// The file name of the plugin that declares the manifold, or `built in` if the manifold was compiled into the
    /// program. Nil if no manifold of this name is installed.
    public var origin: String?
    /// Whether the worker waits on purpose, for example for a lease that another program holds. The worker is then
    /// healthy, but not ready.
    public var standby: Bool { self.isStandby == true }
    /// Nil instead of false, so that the JSON of most manifolds omits the key.
    var isStandby: Bool?
    /// What a `ReportingWorker` reports about itself, or `last-run` and `next-run` of a periodic worker. Only
    /// `Engine.detailedReport(within:)` has these details.
    public var details: [String: String]?
    /// Why `details` is missing, for example because the worker did not answer in time.
    public var detailsMissing: String?
    /// The prefix of the manifold's graph, such as `models/shop`. Nil if there is none.
    public var prefix: String?
    /// The reason that a ready worker has passed to `WorkerContext.degraded(_:)`. Nil if it is not degraded.
    public var degraded: String?

    // Only `Engine.detailedReport(within:)` sets the following values, for the commands of an agent.
    /// The state in the words of the command `status`, such as `done` for a finished job.
    package var label: String?
    /// The time since the state last changed, in milliseconds.
    package var unchangedForMilliseconds: Int?
    /// What went wrong when the previous worker had to stop.
    package var stopError: String?

    package var hasInstance: Bool { [.starting, .started, .ready, .stopping].contains(self.state) }

    /// Whether the manifold is down after an error, or because a required input is not installed.
    public var isFailing: Bool {
        self.state != .ready && !self.standby
            && (self.lastError != nil || self.inputs.contains { $0.kind.isRequiredAtStart && $0.state == .unknown })
    }

    enum CodingKeys: String, CodingKey {
        case name, state, reason, inputs, groups, generation, attempt, abandoned, origin, prefix, degraded, details,
            label
        case isStandby = "standby"
        case memberOf = "member-of"
        case startCount = "start-count"
        case failureCount = "failure-count"
        case lastError = "last-error"
        case retryInMilliseconds = "retry-in-ms"
        case readyForMilliseconds = "ready-for-ms"
        case declaredAt = "declared-at"
        case detailsMissing = "details-missing"
        case unchangedForMilliseconds = "unchanged-for-ms"
        case stopError = "stop-error"
    }
}

/// The state of a manifold.
@nonexhaustive public enum ManifoldState: String, Sendable, Hashable, Codable, CaseIterable {
    /// No manifold with this name is installed.
    case unknown
    /// The manifold waits to start, for example for a required input, or for workers that still use its previous
    /// output.
    case waiting
    /// The start function is running. It has not returned a worker yet.
    case starting
    /// The worker runs, but is not ready yet.
    case started
    /// The worker runs, and its output can be used.
    case ready
    /// The engine is stopping the start function or the worker. This state includes the time in which the engine still
    /// waits for the workers that use its output to end.
    case stopping
    /// The manifold is down and waits for the end of its restart delay.
    case backingOff = "backing-off"
    /// The manifold stays down because of a request or an error. `Engine.resume(_:)` lets it start again.
    case parked
}

/// The state of an engine.
@nonexhaustive public enum EngineState: String, Sendable, Hashable, Codable {
    /// `run` was not called yet.
    case idle
    /// The engine starts and restarts manifolds.
    case running
    /// A shutdown has begun. No further worker starts, and each worker stops after the workers that use its output.
    case stopping
    /// All workers have ended or were abandoned.
    case stopped
}
