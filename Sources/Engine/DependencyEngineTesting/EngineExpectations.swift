public import DependencyEngine

/// Waits until the engine's report meets a condition. Throws `EngineError.ended` if the engine ends first, or if the
/// task is cancelled, for example at the time limit of the test. Throws a `WaitTimeoutError` after `limit`, which is real time.
///
/// The condition is checked at the beginning and after each event of the engine. So a state that lasts only a short
/// time can be missed. Some values change without an event, such as the time since a manifold became ready. Such a
/// change does not cause a check.
///
/// After `Engine.shutdown()`, wait for the end of the engine with `$0.state == .stopped`.
public func until(_ engine: Engine, within limit: Duration = .seconds(45), _ condition: (EngineReport) -> Bool)
    async throws
{
    let (changes, continuation) = AsyncThrowingStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let events = engine.observe()
    let forwarding = Task {
        for await _ in events { continuation.yield() }
        continuation.finish()
    }
    defer { forwarding.cancel() }
    let timer = Task {
        try await Task.sleep(for: limit)
        var explanations: [Explanation] = []
        for manifold in await engine.report().manifolds.filter({ $0.state != .ready }).prefix(10) {
            if let explanation = try? await engine.why(manifold.name) { explanations.append(explanation) }
        }
        continuation.finish(throwing: WaitTimeoutError(explanations: explanations))
    }
    defer { timer.cancel() }
    var iterator = changes.makeAsyncIterator()
    while await !condition(engine.report()) {
        guard try await iterator.next() != nil else { throw EngineError.ended }
    }
}

/// The condition of `until` was not met in time.
public struct WaitTimeoutError: Error, Sendable, CustomStringConvertible {
    /// The explanations of the first ten manifolds that were not ready.
    public let explanations: [Explanation]

    /// The texts of the explanations.
    public var description: String {
        let texts = self.explanations.isEmpty ? ["all manifolds are ready"] : self.explanations.map(\.text)
        return "the condition was not met in time:\n" + texts.joined(separator: "\n")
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

    /// Waits until the manifold called `name` is in `state`. Throws the errors of the function `until`.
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
