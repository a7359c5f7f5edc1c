import HoldfastUtilities

/// Why an engine has ended, or why it has rejected a call.
///
/// A code can be the pattern of a `catch`:
///
/// ```swift
/// do { try await engine.uninstall(tenant) } catch EngineError.Code.unknownManifold { print("no such tenant") }
/// ```
public struct EngineError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The kind of an `EngineError`. Later versions can add codes.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The name of the code, such as `notReady`.
        public let description: String

        private init(_ name: String) { self.description = name }

        /// No manifold or prefix has the name in the call.
        public static let unknownManifold = Code("unknownManifold")
        /// A manifold was not ready in time, or cannot become ready by itself.
        public static let notReady = Code("notReady")
        /// The manifold cannot be resumed, because one of its prefixes is parked.
        public static let parkedPrefix = Code("parkedPrefix")
        /// Another declaration already has the name of a manifold, or its prefix. The call has changed nothing.
        public static let nameInUse = Code("nameInUse")
        /// A name is empty, is longer than 200 bytes, or contains an ASCII control character. Or a part of a prefix is
        /// empty. The call has changed nothing.
        public static let badName = Code("badName")
        /// Manifolds need each other in a cycle. The call has changed nothing.
        public static let cycle = Code("cycle")
        /// A resource or a group is used with two different types. The call has changed nothing.
        public static let typeMismatch = Code("typeMismatch")
        /// An option of a manifold is not valid, or cannot work for it, such as a probe for a job. The call has changed
        /// nothing.
        public static let badPolicy = Code("badPolicy")
        /// A lease covers the calling worker, and that tenure has ended. If the worker throws this error, it does not
        /// count as a failure.
        public static let tenureEnded = Code("tenureEnded")
        /// The engine is shutting down, or has ended.
        public static let ended = Code("ended")
        /// An error has ended the engine, because of `Verdict.fatal`.
        public static let fatal = Code("fatal")
        /// A manifold has failed too often, and its restart policy has ended the engine.
        public static let budgetSpent = Code("budgetSpent")
        /// Some workers did not stop cleanly: they threw an error, or had to be cancelled or abandoned.
        public static let failedStops = Code("failedStops")
        /// `Engine.run()` was called a second time.
        public static let alreadyRun = Code("alreadyRun")
        /// A value of the `EngineConfiguration` is not valid.
        public static let badConfiguration = Code("badConfiguration")

        /// Returns whether `error` is an `EngineError` with this code.
        public static func ~= (code: Code, error: any Error) -> Bool { (error as? EngineError)?.code == code }
    }

    /// The kind of the error.
    public let code: Code
    /// The names of the manifolds or prefixes that the error is about. Empty if it is about the whole engine.
    public let manifolds: [String]
    /// One sentence that says what is wrong and what to do.
    public let description: String
    /// The worker's error for the code `fatal`, and the text of its last error for `budgetSpent`. Otherwise nil.
    public private(set) var underlyingError: (any Error)?
    /// The status with which the process should exit after this error. It is the code of
    /// `RestartPolicy.Exhausted.endEngine(code:)`, or the status of an `ExitStatusError`, otherwise 1.
    public private(set) var exitStatus: Int32 = 1
    /// For the code `failedStops`, the problem of each worker.
    package private(set) var stopProblems: [String: String] = [:]

    private init(_ code: Code, _ manifolds: [String] = [], _ description: String) {
        (self.code, self.manifolds, self.description) = (code, manifolds, description)
    }

    /// Returns whether the codes and the descriptions are equal.
    public static func == (left: EngineError, right: EngineError) -> Bool {
        left.code == right.code && left.description == right.description
    }

    /// Hashes the description.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.description) }
}

/// An error that determines the exit status of the process if it ends the engine. See `Verdict.fatal(_:)`.
public protocol ExitStatusError: Error {
    /// The exit status, for example 78 for an invalid configuration.
    var exitStatus: Int32 { get }
}

// MARK: Rejected calls

extension EngineError {
    package static func unknownManifold(_ name: String) -> Self {
        Self(.unknownManifold, [name], "no manifold is called \"\(name)\"; see the report for the names")
    }

    package static func unknownManifold(_ name: String, among names: [String]) -> Self {
        let list = names.isEmpty ? "none" : names.joined(separator: ", ")
        return Self(.unknownManifold, [name], "no manifold of this graph is called \(name); it has \(list)")
    }

    package static func removedScope(_ prefix: String) -> Self {
        Self(.unknownManifold, [prefix], "the calling worker can add nothing, because its prefix \(prefix) was removed")
    }

    /// - Parameter cause: says which manifold is responsible, and why.
    package static func notReady(manifold: String, cause: String) -> Self {
        Self(.notReady, [manifold], "\(manifold) is not ready: \(cause)")
    }

    package static func parkedPrefix(_ prefix: String, above name: String) -> Self {
        Self(.parkedPrefix, [name], "\(name) stays down, because its prefix \(prefix) is parked; resume that first")
    }

    package static let tenureEnded = Self(
        .tenureEnded,
        [],
        "the tenure of the calling worker has ended; let the worker of the next tenure make this change"
    )
    package static let ended = Self(.ended, [], "the engine is shutting down or has shut down")
    package static let alreadyRun = Self(.alreadyRun, [], "an engine can run only once; create a new one")

    package static func badConfiguration(_ problem: String) -> Self {
        Self(.badConfiguration, [], "the engine cannot run: \(problem)")
    }
}

// MARK: Invalid graphs

// A site has the form `Module/File.swift:line`.
extension EngineError {
    /// The remedy if a plugin declares a name or a prefix that is in use.
    private static var remedyForPlugin: String {
        #"run a plugin as an instance, which has names of its own: "plugins": {"NAME/main": {}}"#
    }

    package static func duplicate(name: String, site: String, existing: String, isOfPlugin: Bool = false) -> Self {
        let problem =
            site == existing && !isOfPlugin
            ? "is listed twice or already installed; to replace it, uninstall it first"
            : "is already installed from \(existing); \(isOfPlugin ? Self.remedyForPlugin : "give one of them another name")"
        return Self(.nameInUse, [name], "manifold \(name) declared at \(site) \(problem)")
    }

    static func reloadRefused(_ reason: String) -> Self {
        Self(
            .nameInUse,
            [],
            "a ReloadableGraph belongs to the whole engine, and \(reason); use update(prefix:) instead"
        )
    }

    package static func prefixInUse(_ prefix: String, declaration: String, isOfPlugin: Bool = false) -> Self {
        let remedy: String = isOfPlugin ? Self.remedyForPlugin : "change that declaration, or use another prefix"
        return Self(.nameInUse, [prefix], "the prefix \(prefix) was already declared \(declaration); \(remedy)")
    }

    /// - Parameter steps: each of these manifolds needs the next one. The first and the last are the same.
    package static func cycle(_ steps: [(name: String, site: String)]) -> Self {
        let path = steps.map { "\($0.name) (\($0.site))" }.joined(separator: " → ")
        return Self(
            .cycle,
            steps.dropLast().map(\.name),
            "manifolds need each other in a cycle: \(path); make one of these inputs deferred"
        )
    }

    package static func typeMismatch(name: String, provided: String, needed: String, by dependent: String) -> Self {
        Self(
            .typeMismatch,
            [name],
            "\(dependent) needs \(name) as \(needed), but it is provided as \(provided); use one resource key for both"
        )
    }

    package static func groupMismatch(
        group: String,
        provided: String,
        at site: String,
        by manifold: String,
        needed: String,
        neededAt: String
    ) -> Self {
        Self(
            .typeMismatch,
            [manifold],
            "\(manifold) (\(site)) uses the group \(group) with the type \(provided), but its type is \(needed) "
                + "(\(neededAt)); declare the group once, and the Resource of each member with the type of the group"
        )
    }

    package static func badName(_ name: String, site: String, remedy: String = "use 1 to 200 printable characters")
        -> Self
    {
        Self(.badName, [name], "the name \"\(name.escapedForTerminal)\" at \(site) is not valid; \(remedy)")
    }

    package static func badPolicy(name: String, site: String, problem: String) -> Self {
        Self(.badPolicy, [name], "manifold \(name) declared at \(site): \(problem)")
    }
}

// MARK: The end of an engine

extension EngineError {
    package static func fatal(manifold: String, _ cause: any Error) -> Self {
        var error = Self(.fatal, [manifold], "manifold \(manifold) shut down the engine: \(cause.readableText)")
        error.underlyingError = cause
        error.exitStatus = (cause as? any ExitStatusError)?.exitStatus ?? 1
        return error
    }

    package static func budgetSpent(manifold: String, code: Int32, lastError: String) -> Self {
        var error = Self(.budgetSpent, [manifold], "manifold \(manifold) failed too often, last with: \(lastError)")
        error.underlyingError = TextError(description: lastError)
        error.exitStatus = code
        return error
    }

    package static func failedStops(_ problems: [String: String]) -> Self {
        let list = problems.map { "\($0) (\($1))" }.sorted().abbreviated()
        var error = Self(.failedStops, problems.keys.sorted(), "workers did not stop cleanly: \(list)")
        error.stopProblems = problems
        return error
    }
}

struct TextError: Error, CustomStringConvertible {
    let description: String
}

/// The error of a test that has waited too long. It is not an `EngineError`, so that the tested code does not catch it
/// by accident.
package struct TestTimeout: Error, CustomStringConvertible {
    package let description: String

    /// - Parameter explanation: what the test may have waited for.
    package init(_ explanation: String) { self.description = "the test has waited too long:\n\(explanation)" }
}
