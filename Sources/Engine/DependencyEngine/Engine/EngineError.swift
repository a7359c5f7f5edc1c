import HoldfastUtilities

/// Why the engine has rejected a change of its graph. The call has changed nothing.
public enum InstallError: Error, Sendable, Hashable, CustomStringConvertible {
    /// One manifold of a `cycle`.
    public struct Step: Sendable, Hashable {
        /// The manifold's name.
        public var name: String
        /// Where the manifold was declared, as `Module/File.swift:line`.
        public var site: String
    }

    /// Two manifolds have the same name. `site` says where the rejected one was declared, and `existing` where the
    /// other one was.
    case duplicate(name: String, site: String, existing: String)
    /// Another declaration already uses this name prefix. `declaration` says where that declaration is.
    case prefixInUse(String, declaration: String)
    /// Manifolds need each other in a cycle. Each manifold in the array needs the next one. The first and the last
    /// manifold are the same.
    case cycle([Step])
    /// A manifold expects another type for a resource than the provider declares.
    case typeMismatch(name: String, provided: String, needed: String, by: String)
    /// Two manifolds use a `ResourceGroup` with different types, or a member provides a value of another type than its
    /// group.
    case groupMismatch(group: String, provided: String, at: String, by: String, needed: String, neededAt: String)
    /// The name is empty, longer than 200 bytes, or contains an ASCII control character. Or a part of a prefix is
    /// empty.
    case badName(String, site: String)
    /// The manifold to remove is not installed.
    case notInstalled(String)
    /// An option of the manifold is not valid, or cannot work for this kind of manifold, such as a probe for a job.
    case badPolicy(name: String, site: String, problem: String)
    /// A lease covers the worker that has received this engine, and that tenure has ended. If the worker throws this
    /// error, it does not count as a failure.
    case tenureEnded
    /// The engine is shutting down or has ended.
    case ended

    /// One sentence that says what is wrong and what to do.
    public var description: String {
        switch self {
        case .duplicate(let name, let site, let existing) where site == existing:
            "manifold \(name) declared at \(site) is listed twice or already installed; to replace it, uninstall it first"
        case .duplicate(let name, let site, let existing):
            "manifold \(name) declared at \(site) is already installed from \(existing); give one of them another name"
        case .prefixInUse(let prefix, let declaration):
            "the prefix \(prefix) was already declared \(declaration); change that declaration, or use another prefix"
        case .cycle(let steps):
            "manifolds need each other in a cycle: "
                + steps.map { "\($0.name) (\($0.site))" }.joined(separator: " → ")
                + "; make one of these inputs deferred"
        case .typeMismatch(let name, let provided, let needed, let dependent):
            "\(dependent) needs \(name) as \(needed), but it is provided as \(provided); use one resource key for both"
        case .groupMismatch(let group, let provided, let site, let manifold, let needed, let neededSite):
            "\(manifold) (\(site)) uses the group \(group) with the type \(provided), but its type is \(needed) "
                + "(\(neededSite)); declare the group once, and the Resource of each member with the type of the group"
        case .badName(let name, let site):
            "the name \"\(name)\" at \(site) is not valid; use 1 to 200 printable characters"
        case .notInstalled(let name):
            "no manifold or prefix was declared as \"\(name)\", so it cannot be removed; see the report for the names"
        case .badPolicy(let name, let site, let problem):
            "manifold \(name) declared at \(site): \(problem)"
        case .tenureEnded:
            "the tenure of the calling worker has ended; let the worker of the next tenure make this change"
        case .ended:
            "the engine is shutting down; install into a new engine"
        }
    }
}

/// Why an engine ended, or why it rejected a request.
public enum EngineError: Error, Sendable, CustomStringConvertible {
    /// The engine ended because of `Verdict.fatal`, or because of an error that was classified as fatal.
    case fatal(manifold: String, any Error)
    /// A manifold failed too often, and its restart policy ends the engine. The process should exit with `code`.
    case budgetSpent(manifold: String, code: Int32, lastError: String)
    /// Some workers did not stop cleanly: they threw an error, or had to be cancelled or abandoned. The dictionary maps
    /// the name of each such worker to its problem.
    case failedStops([String: String])
    /// There is no manifold with this name.
    case unknownManifold(String)
    /// A manifold was not ready in time, or cannot become ready by itself. The cause says which manifold is
    /// responsible, and why.
    case notReady(manifold: String, cause: String)
    /// A test has waited too long. The text explains what it may have waited for.
    case timedOut(String)
    /// `run` was called a second time.
    case alreadyRun
    /// A setting of the engine is not valid. The text says which one.
    case badConfiguration(String)
    /// The engine has ended.
    case ended

    /// One sentence for the log.
    public var description: String {
        switch self {
        case .fatal(let manifold, let error): "manifold \(manifold) ended the engine: \(error)"
        case .budgetSpent(let manifold, _, let error): "manifold \(manifold) failed too often, last with: \(error)"
        case .failedStops(let problems):
            "workers did not stop cleanly: " + problems.map { "\($0) (\($1))" }.sorted().abbreviated()
        case .unknownManifold(let name): "no manifold is called \"\(name)\"; see the report for the names"
        case .notReady(let manifold, let cause): "\(manifold) is not ready: \(cause)"
        case .timedOut(let explanation): "the test has waited too long:\n\(explanation)"
        case .alreadyRun: "an engine can run only once; create a new one"
        case .badConfiguration(let problem): "the engine cannot run: \(problem)"
        case .ended: "the engine has ended"
        }
    }
}
