/// The API methods that inspect and control an engine. Controllers serve them under the name `Engine`, and every agent
/// serves them on its control socket.
package enum EngineMethod: String, CaseIterable, Sendable {
    case report = "Report"
    case plugins = "Plugins"
    case why = "Why"
    case impact = "Impact"
    case graph = "Graph"
    case timeline = "Timeline"
    case fail = "Fail"
    case bounce = "Bounce"
    case park = "Park"
    case resume = "Resume"
    case signal = "Signal"

    package var changesWorker: Bool { [.fail, .bounce, .park, .resume, .signal].contains(self) }

    /// The fields of `EngineRequest` that the method accepts. If `name` is among them, it is required.
    package var fields: [EngineRequest.CodingKeys] {
        switch self {
        case .report, .plugins: []
        case .graph: [.format, .focus, .edges, .nested, .workers]
        case .timeline: [.window, .format]
        case .signal: [.name, .signal]
        case .why, .impact, .fail, .bounce, .park, .resume: [.name]
        }
    }
}

/// The parameters of an `EngineMethod`.
package struct EngineRequest: Codable, Sendable, Hashable {
    /// The name of a worker.
    package var name: String?
    package var format: String?
    package var focus: String?
    package var edges: String?
    package var nested: String?
    package var workers: String?
    package var window: String?
    /// The name of the Unix signal that the method `Signal` sends.
    package var signal: String?

    package init(
        name: String? = nil,
        format: String? = nil,
        focus: String? = nil,
        edges: String? = nil,
        nested: String? = nil,
        workers: String? = nil,
        window: String? = nil,
        signal: String? = nil
    ) {
        self.name = name
        self.format = format
        self.focus = focus
        self.edges = edges
        self.nested = nested
        self.workers = workers
        self.window = window
        self.signal = signal
    }

    package enum CodingKeys: String, CodingKey {
        case name, format, focus, edges, nested, workers, window, signal
    }
}

/// A response that consists of text to show to the user, as the methods `Why`, `Impact`, `Graph` and `Timeline` return.
package struct EngineText: Codable, Sendable, Hashable {
    package var text: String
    /// The format of `text`, such as `svg` for a timeline that was requested as a picture.
    package var format: String?

    package init(text: String, format: String? = nil) {
        self.text = text
        self.format = format
    }
}

/// The parts of an `EngineReport` that the `holdfast` command shows. The command does not use `EngineReport` itself,
/// because linking the engine would make it start more slowly.
package struct WorkerList: Decodable, Sendable {
    package struct Worker: Decodable, Sendable {
        package let name: String
        package let state: String
        package let origin: String?
        package let reason: String?
        package let startCount: Int
        package let failureCount: Int
        package let lastError: String?
        package let retryInMilliseconds: Int?
        package let abandoned: Int
        package let details: [String: String]?
        package let detailsMissing: String?
        /// The worker's state as the command `status` shows it.
        package let label: String?
        package let unchangedForMilliseconds: Int?

        private enum CodingKeys: String, CodingKey {
            case name, state, origin, reason, abandoned, details, label
            case unchangedForMilliseconds = "unchanged-for-ms"
            case startCount = "start-count"
            case failureCount = "failure-count"
            case lastError = "last-error"
            case retryInMilliseconds = "retry-in-ms"
            case detailsMissing = "details-missing"
        }
    }

    package let manifolds: [Worker]
}

/// The response to `EngineMethod.plugins`, which lists the loaded and the rejected plugins.
package struct PluginReport: Codable, Sendable {
    package struct Loaded: Codable, Sendable {
        package var name: String
        /// The kind and the state are nil in the answer of a controller that has not been upgraded yet.
        package var kind: String?
        package var state: String?
        package var manifolds: [String]
        /// Empty for a linked plugin.
        package var checksum: String
        package var needsRestart: Bool

        package init(
            name: String,
            kind: String,
            state: String,
            manifolds: [String],
            checksum: String,
            needsRestart: Bool
        ) {
            (self.name, self.kind, self.state) = (name, kind, state)
            self.manifolds = manifolds
            self.checksum = checksum
            self.needsRestart = needsRestart
        }

        private enum CodingKeys: String, CodingKey {
            case name, kind, state, manifolds, checksum
            case needsRestart = "needs-restart"
        }
    }

    package struct Refused: Codable, Sendable {
        package var name: String
        package var reason: String

        package init(name: String, reason: String) {
            self.name = name
            self.reason = reason
        }
    }

    package var directory: String?
    package var loaded: [Loaded] = []
    package var refused: [Refused] = []

    package init(directory: String? = nil) { self.directory = directory }
}
