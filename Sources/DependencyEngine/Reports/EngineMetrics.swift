import CoreMetrics

/// Sends the events of an engine to a metrics backend.
///
/// Each metric has the dimension `manifold`. `engine_state` also has the dimension `state`. Workers under different
/// prefixes share their timers, because a timer needs many series. For `north/server`, that dimension is `*/server`.
///
/// | name | kind | meaning |
/// |---|---|---|
/// | `engine_starts` | counter | calls of the start function |
/// | `engine_failures` | counter | failures |
/// | `engine_bounces` | counter | restarts that were not caused by a failure |
/// | `engine_abandoned` | counter | workers and start functions that did not end in time |
/// | `engine_state` | meter | 1 for the current state, 0 for previous ones |
/// | `engine_degraded` | meter | 1 while the worker is degraded, 0 afterwards |
/// | `engine_last_success_timestamp_seconds` | meter | the Unix time of a periodic worker's last success, or 0 |
/// | `engine_start_seconds` | timer | from the call of the start function until it returned a worker |
/// | `engine_ready_seconds` | timer | from the call of the start function until the worker was ready |
/// | `engine_stop_seconds` | timer | from the request to stop until the worker had ended |
struct EngineMetrics {
    private final class Timers: Sendable {
        let name: String
        let start: Timer
        let ready: Timer
        let stop: Timer

        init(name: String, factory: any MetricsFactory) {
            func timer(_ label: String) -> Timer {
                Timer(label: label, dimensions: [("manifold", name)], preferredDisplayUnit: .seconds, factory: factory)
            }
            self.name = name
            self.start = timer("engine_start_seconds")
            self.ready = timer("engine_ready_seconds")
            self.stop = timer("engine_stop_seconds")
        }
    }

    private struct Handles {
        let starts: Counter
        let failures: Counter
        let bounces: Counter
        let abandoned: Counter
        let timers: Timers
        var states: [ManifoldState: Meter] = [:]
        /// Nil until a worker is degraded, because most workers never are.
        var degraded: Meter?
        /// Nil unless the worker is periodic.
        var lastSuccess: Meter?
        var state = StateTracker()
        /// When the current start or stop began.
        var since = Duration.zero
        var hasFailed = false
        var hasStarted = false
    }

    private let factory: any MetricsFactory
    private var manifolds: [String: Handles] = [:]
    /// The timers by their names, with the number of manifolds that share them.
    private var timers: [String: (timers: Timers, userCount: Int)] = [:]

    init(_ factory: any MetricsFactory) {
        self.factory = factory
    }

    mutating func record(_ event: EngineEvent) {
        guard let name = event.manifold, event.kind != .warning else { return }
        // Remove this manifold's `Handles` from the dictionary while they change, and store them again at the end.
        // Otherwise, Swift would copy their dictionary `states`.
        var handles = self.manifolds.removeValue(forKey: name) ?? self.makeHandles(name)
        if event.kind == .uninstalled { return self.destroy(handles) }
        let nanoseconds = (event.at - handles.since).attoseconds / 1_000_000_000
        switch event.kind {
        case .starting:
            handles.starts.increment()
            if handles.hasStarted && !handles.hasFailed { handles.bounces.increment() }
            handles.hasStarted = true
            handles.hasFailed = false
            handles.since = event.at
        case .started: handles.timers.start.recordNanoseconds(nanoseconds)
        case .ready:
            // If a worker is ready as soon as it has started, there is no `started` event. In this case, record here
            // how long the start function took.
            if handles.state.state == .starting { handles.timers.start.recordNanoseconds(nanoseconds) }
            handles.timers.ready.recordNanoseconds(nanoseconds)
        case .stopping: handles.since = event.at
        // Record no stop duration if there was no `stopping` event. This happens if a worker ends by itself while the
        // engine still waits for the worker's dependents, and has not yet asked the worker to stop.
        case .stopped where handles.state.state != .stopping: break
        case .stopped: handles.timers.stop.recordNanoseconds(nanoseconds)
        case .failed:
            handles.failures.increment()
            handles.hasFailed = true
        case .abandoned: handles.abandoned.increment()
        case .degraded:
            if handles.degraded == nil {
                handles.degraded = Meter(
                    label: "engine_degraded",
                    dimensions: [("manifold", name)],
                    factory: self.factory
                )
            }
            handles.degraded?.set(1)
        case .installed, .bounced, .parked, .resumed, .uninstalled, .recovered, .warning, .engine: break
        }
        let previous = handles.state.state
        handles.state.apply(event.kind, willRetry: event.retryIn != nil)
        if event.kind == .recovered || event.kind.isTransition && handles.state.state != .ready {
            handles.degraded?.set(0)
        }
        if handles.state.state != previous { handles.states[previous]?.set(0) }
        let meter = handles.states[handles.state.state] ?? self.makeMeter(handles.state.state, name)
        meter.set(1)
        handles.states[handles.state.state] = meter
        self.manifolds[name] = handles
    }

    func countFailedRound(of name: String) { self.manifolds[name]?.failures.increment() }

    mutating func setLastSuccess(of name: String, to unixTime: Double) {
        guard self.manifolds[name] != nil else { return }
        let meter =
            self.manifolds[name]?.lastSuccess
            ?? Meter(
                label: "engine_last_success_timestamp_seconds",
                dimensions: [("manifold", name)],
                factory: self.factory
            )
        meter.set(unixTime)
        self.manifolds[name]?.lastSuccess = meter
    }

    private func makeMeter(_ state: ManifoldState, _ name: String) -> Meter {
        Meter(
            label: "engine_state",
            dimensions: [("manifold", name), ("state", state.rawValue)],
            factory: self.factory
        )
    }

    private mutating func makeHandles(_ name: String) -> Handles {
        let dimensions = [("manifold", name)]
        func counter(_ label: String) -> Counter {
            Counter(label: label, dimensions: dimensions, factory: self.factory)
        }
        let sharedName = name.parentPrefix.map { "*" + name.dropFirst($0.count) } ?? name
        let (timers, userCount) = self.timers[sharedName] ?? (Timers(name: sharedName, factory: self.factory), 0)
        self.timers[sharedName] = (timers, userCount + 1)
        return Handles(
            starts: counter("engine_starts"),
            failures: counter("engine_failures"),
            bounces: counter("engine_bounces"),
            abandoned: counter("engine_abandoned"),
            timers: timers
        )
    }

    private mutating func destroy(_ handles: Handles) {
        for counter in [handles.starts, handles.failures, handles.bounces, handles.abandoned] { counter.destroy() }
        for meter in handles.states.values { meter.destroy() }
        handles.degraded?.destroy()
        handles.lastSuccess?.destroy()
        let timers = handles.timers
        self.timers[timers.name]?.userCount -= 1
        guard self.timers[timers.name]?.userCount == 0 else { return }
        self.timers[timers.name] = nil
        for timer in [timers.start, timers.ready, timers.stop] { timer.destroy() }
    }
}

/// Determines the state of a manifold from its events.
package struct StateTracker: Sendable {
    package private(set) var state = ManifoldState.waiting
    /// The state that the manifold gets when its current worker has ended.
    private var next = ManifoldState.waiting

    package init() {}

    package mutating func apply(_ kind: EngineEvent.Kind, willRetry: Bool) {
        let hasInstance = [.starting, .started, .ready, .stopping].contains(self.state)
        switch kind {
        case .starting:
            self.next = .waiting
            self.state = .starting
        case .started: self.state = .started
        case .ready: self.state = .ready
        case .stopping: self.state = .stopping
        case .failed, .bounced:
            // After a failure, the manifold waits for its next start. If the worker has already ended, this state
            // applies now. If the worker still runs, a `stopping` event follows, and `next` keeps the state until the
            // worker has ended.
            self.next = willRetry ? .backingOff : .waiting
            self.state = self.next
        case .stopped, .abandoned: self.state = self.next
        case .parked:
            self.next = .parked
            if !hasInstance { self.state = .parked }
        case .resumed, .uninstalled:
            self.next = .waiting
            if !hasInstance { self.state = .waiting }
        case .installed, .degraded, .recovered, .warning, .engine: break
        }
    }
}
