/// The latest transitions (changes of state) of all manifolds, and how long each manifold took to start and to stop.
///
/// Old transitions are removed to save memory. The first start and the latest durations of each manifold are stored
/// separately in `Times`, so they are always available.
package struct TransitionHistory: Sendable {
    package struct Transition: Sendable {
        /// When the state changed, as the time since the engine was created.
        package let at: Duration
        package let manifold: ManifoldID
        package let generation: Int
        package let kind: EngineEvent.Kind
        /// Whether the engine will start the manifold again after a delay.
        package let willRetry: Bool
    }

    package struct Times: Sendable {
        /// When the start function was called for the first time.
        @CompactDuration package var firstStart: Duration?
        @CompactDuration package var firstReady: Duration?
        /// When the latest start or stop began. Becomes nil when the manifold is ready.
        @CompactDuration package var lastChangeBegan: Duration?
        /// How long the latest completed start took, from the call of the start function until the manifold was ready.
        @CompactDuration package var startDuration: Duration?
        @CompactDuration package var stopDuration: Duration?
        @CompactDuration package var lastTransition: Duration?
    }

    package static let capacity = 4_096

    private var ring: [Transition] = []
    /// Maps each manifold index that was freed for reuse to the total number of transitions (`count`) at that moment.
    /// Older transitions with this index belong to the removed manifold, and are hidden.
    private var releases: [ManifoldID: Int] = [:]
    private var count = 0
    private var times: [Times] = []
    /// When the engine began to run.
    package private(set) var runAt: Duration?
    /// When the engine's initial start was complete: the first time at which no manifold was starting or stopping,
    /// after at least one manifold had been started.
    package private(set) var firstSettledAt: Duration?
    private var hasStarted = false

    /// The number of old transitions that were removed.
    package var forgottenCount: Int { max(self.count - Self.capacity, 0) }

    /// The stored transitions, oldest first.
    package var transitions: [Transition] {
        let oldest = self.count > Self.capacity ? self.count % Self.capacity : 0
        return (self.ring[oldest...] + self.ring[..<oldest]).enumerated()
            .filter { self.forgottenCount + $0.offset >= self.releases[$0.element.manifold] ?? 0 }.map(\.element)
    }

    package subscript(id: ManifoldID) -> Times { id < self.times.count ? self.times[id] : Times() }

    mutating func record(_ transition: Transition) {
        if self.ring.count < Self.capacity {
            self.ring.append(transition)
        } else {
            self.ring[self.count % Self.capacity] = transition
        }
        self.count += 1
        let (id, at) = (transition.manifold, transition.at)
        switch transition.kind {
        case .installed:
            while self.times.count <= id { self.times.append(Times()) }
            self.times[id] = Times()
        case .starting:
            self.hasStarted = true
            self.times[id].lastChangeBegan = at
            if self.times[id].firstStart == nil { self.times[id].firstStart = at }
        case .ready:
            self.times[id].startDuration = self.times[id].lastChangeBegan.map { at - $0 }
            self.times[id].lastChangeBegan = nil
            if self.times[id].firstReady == nil { self.times[id].firstReady = at }
        case .stopping: self.times[id].lastChangeBegan = at
        case .stopped:
            // `lastChangeBegan` is nil if the worker has ended by itself before the engine asked it to stop. Then there
            // is no stop to measure.
            if let began = self.times[id].lastChangeBegan { self.times[id].stopDuration = at - began }
        case .started, .failed, .bounced, .parked, .resumed, .abandoned, .uninstalled, .degraded, .recovered, .warning,
            .engine:
            break
        }
        self.times[id].lastTransition = at
    }

    /// Hides the recorded transitions and times of a manifold whose name is no longer used, so that another name can
    /// reuse its index.
    mutating func forget(_ id: ManifoldID) {
        if id < self.times.count { self.times[id] = Times() }
        self.releases[id] = self.count
    }

    mutating func noteRun(now: Duration) { self.runAt = now }

    /// Called after each message if no manifold is starting or stopping. The first call after the start of a manifold
    /// sets `firstSettledAt`. Later calls have no effect.
    mutating func noteSettled(now: Duration) {
        if self.hasStarted, self.firstSettledAt == nil { self.firstSettledAt = now }
    }
}

/// Stores an optional duration in 8 bytes instead of 24, with a precision of one nanosecond.
@propertyWrapper
package struct CompactDuration: Sendable {
    private var nanoseconds = Int64.min

    package init(wrappedValue: Duration? = nil) {
        self.wrappedValue = wrappedValue
    }

    package var wrappedValue: Duration? {
        get { self.nanoseconds == .min ? nil : .nanoseconds(self.nanoseconds) }
        set {
            self.nanoseconds =
                newValue.map {
                    Int64(clamping: ($0.attoseconds + 500_000_000 * $0.attoseconds.signum()) / 1_000_000_000)
                } ?? .min
        }
    }
}
