public import DependencyEngine

extension Engine {
    /// Returns what the manifolds did and when. This includes the last 4,096 changes of their states, and the first
    /// start of each manifold.
    ///
    /// The result is created from a copy of the engine's state, so it does not delay the engine.
    @concurrent
    public func timeline() async -> Timeline {
        let (machine, now) = await self.runner.snapshot()
        return TimelineBuilder(machine).timeline(now: now)
    }
}

/// What the manifolds of an engine did and when. Also shows why the first start and the last restart took as long as
/// they did. The JSON keys, such as `now-ms`, do not change between versions.
///
/// Points in time are in milliseconds since the engine was created. Durations are in milliseconds too.
public struct Timeline: Sendable, Hashable, Codable {
    /// A time during which a manifold was in one state.
    package struct Span: Sendable, Hashable, Codable {
        /// The state of the manifold. There are no spans for the state `waiting`.
        package var state: ManifoldState
        /// When the state began.
        package var begin: Double
        /// When the state ended. Nil for the current state.
        package var end: Double?
        /// Which start of the manifold this state belongs to. The first start is 1.
        package var generation: Int

        enum CodingKeys: String, CodingKey {
            case state, generation
            case begin = "begin-ms"
            case end = "end-ms"
        }
    }

    /// A failure, a restart that the manifold itself asked for, or a worker or start function that did not end in time.
    package struct Mark: Sendable, Hashable, Codable {
        /// `failed`, `bounced` or `abandoned`.
        package var kind: EngineEvent.Kind
        /// When it happened.
        package var at: Double

        enum CodingKeys: String, CodingKey {
            case kind
            case at = "at-ms"
        }
    }

    /// The history of one manifold.
    package struct Row: Sendable, Hashable, Codable {
        /// The name of the manifold.
        package var name: String
        /// The current state of the manifold.
        package var state: ManifoldState
        /// The states of the manifold, oldest first.
        package var spans: [Span]
        /// The manifold's failures and other events, oldest first. `Mark` lists the kinds of events.
        package var marks: [Mark]
        /// When the start function was called for the first time. This time is always kept, even if `spans` no longer
        /// contains that start.
        package var firstBegan: Double?
        /// When the manifold was ready for the first time. Nil if it has never been ready. Like `firstBegan`, this time
        /// is always kept.
        package var firstReady: Double?
        /// The duration of the last successful start, until the manifold was ready. Nil if there was none.
        package var startTook: Double?
        /// The duration of the last stop. Nil if there was none.
        package var stopTook: Double?

        enum CodingKeys: String, CodingKey {
            case name, state, spans, marks
            case firstBegan = "first-began-ms"
            case firstReady = "first-ready-ms"
            case startTook = "start-ms"
            case stopTook = "stop-ms"
        }
    }

    /// The critical chain: the steps that determined how long a start or a restart took. Each step began after the
    /// previous one had ended.
    package struct Chain: Sendable, Hashable, Codable {
        /// What one manifold did.
        package struct Step: Sendable, Hashable, Codable {
            /// The name of the manifold.
            package var name: String
            /// `starting`, `stopping` or `backing-off`.
            package var state: ManifoldState
            /// When the step began.
            package var begin: Double
            /// When the step ended.
            package var end: Double

            enum CodingKeys: String, CodingKey {
                case name, state
                case begin = "begin-ms"
                case end = "end-ms"
            }
        }

        /// The steps, earliest first.
        package var steps: [Step]

        /// When the first step began.
        var begin: Double { self.steps.first?.begin ?? 0 }
        /// When the last manifold was ready.
        var end: Double { self.steps.last?.end ?? 0 }

        /// The steps with their durations, in one line.
        func text(_ wording: any EngineWording) -> String {
            self.steps.map { step in
                let state = step.state == .starting ? "" : " \(wording.name(of: step.state))"
                return "\(step.name)\(state) \((step.end - step.begin).durationText)"
            }.joined(separator: " → ")
        }
    }

    /// How long the last start of one manifold took.
    package struct Blame: Sendable, Hashable, Codable {
        /// The name of the manifold.
        package var name: String
        /// The duration from the call of the start function until the manifold was ready, or until now if it is not
        /// ready yet.
        package var startTook: Double

        enum CodingKeys: String, CodingKey {
            case name
            case startTook = "start-ms"
        }
    }

    /// A part of the timeline.
    @nonexhaustive public enum Window: Sendable, Hashable {
        /// The first start of the engine, from the call of `run` until the initial workers had started, or until now if
        /// they are still starting.
        case start
        /// The last restart, from the first stop or failure until the last manifold was ready.
        case bounce
        /// The period of this length that ends now.
        case last(Duration)
        /// The whole timeline.
        case whole
    }

    /// When the timeline was created.
    package var now: Double
    /// When the engine began to run. Nil if it has not run yet.
    package var runAt: Double?
    /// When the first start of the engine was complete. Nil if it is not complete yet. The first start also includes
    /// workers that became ready shortly after the others.
    package var startSettled: Double?
    /// All manifolds that have started since they were last installed, in the order of their first starts.
    package var rows: [Row]
    /// The critical chain of the first start: the steps that determined how long it took.
    package var start: Chain?
    /// The critical chain of the last restart: the steps that determined how long it took.
    package var bounce: Chain?
    /// How long the last start of each manifold took, longest first.
    package var blame: [Blame]
    /// The number of older state changes that are no longer stored.
    package var forgotten: Int

    enum CodingKeys: String, CodingKey {
        case rows, start, bounce, blame, forgotten
        case now = "now-ms"
        case runAt = "run-ms"
        case startSettled = "start-settled-ms"
    }
}
