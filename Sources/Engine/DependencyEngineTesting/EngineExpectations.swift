public import DependencyEngine

/// Waits until the engine's report meets a condition. Throws `EngineError.ended` if the engine ends first, or if the
/// task is cancelled, for example at the time limit of the test.
///
/// The condition is checked at the beginning and after each event of the engine. So a state that lasts only a short
/// time can be missed. Some values change without an event, such as the time since a manifold became ready. Such a
/// change does not cause a check.
///
/// After `Engine.shutdown()`, wait for the end of the engine with `$0.state == .stopped`.
public func until(_ engine: Engine, _ condition: (EngineReport) -> Bool) async throws {
    var events = engine.observe().makeAsyncIterator()
    while await !condition(engine.report()) {
        guard await events.next() != nil else { throw EngineError.ended }
    }
}

/// Waits until a manifold is in a given state, and checks why manifolds are down. If a check fails, it throws an
/// `ExpectationError` with the engine's explanation.
public struct EngineExpectations: Sendable {
    /// The engine whose manifolds are checked.
    public let engine: Engine

    /// Creates expectations about the manifolds of `engine`.
    public init(_ engine: Engine) {
        self.engine = engine
    }

    /// Waits until the manifold called `name` is in `state`. Throws `EngineError.ended` if the engine ends first, or if
    /// the task is cancelled.
    public func until(_ name: String, is state: ManifoldState) async throws {
        try await DependencyEngineTesting.until(self.engine) { $0[name]?.state == state }
    }

    /// Returns the names of the manifolds that keep `name` down. For example, if `name` waits for `b`, and `b` waits
    /// for `c`, the result is `["c"]`. If all inputs of `name` are available, the result is `[name]`.
    public func rootCauses(of name: String) async throws -> [String] {
        try await self.engine.why(name).rootCauses.map(\.name)
    }

    /// Checks that `cause` is not ready and is one of the `rootCauses(of: name)`. Also checks that the reason or last
    /// error of `cause` contains `text`.
    public func require(_ name: String, isDownBecauseOf cause: String, saying text: String = "") async throws {
        let explanation = try await self.engine.why(name)
        let isFound = explanation.rootCauses.contains { root in
            root.name == cause && root.state != .ready
                && (text.isEmpty || "\(root.reason) \(root.lastError ?? "")".contains(text))
        }
        guard isFound else { throw ExpectationError(expected: cause, text: text, found: explanation) }
    }
}

/// A manifold is not down, or is down for another reason than expected.
public struct ExpectationError: Error, Sendable, CustomStringConvertible {
    /// The expected root cause.
    public let expected: String
    /// The text that the reason or last error of the root cause should contain. Empty if any text is allowed.
    public let text: String
    /// The engine's explanation of the state of the manifold.
    public let found: Explanation

    /// The expected cause and the actual explanation.
    public var description: String {
        let saying = self.text.isEmpty ? "" : " saying \"\(self.text)\""
        return "expected \(self.found.name) to be down because of \(self.expected)\(saying), but:\n\(self.found.text)"
    }
}
