public import DependencyEngine
import Synchronization

/// Returns the latest value of each measurement, by its name.
typealias Reader = @Sendable () throws -> [String: Double]

/// A processor: reads all inputs, and offers the average of their last values.
public enum Plugin: EnginePlugin {
    /// The keys of one instance.
    public struct Settings: AgentSettings {
        var every: Duration = .seconds(1)
        var count: Int = 5

        /// Creates the defaults.
        public init() {}

        /// Throws if `count` is out of range.
        public func validate() throws {
            guard (1...10_000).contains(self.count) else { throw ConfigurationError("count must be from 1 to 10000") }
        }
    }

    /// Declares a member of the group `processors`, and the worker that feeds it.
    public static func graph(_ settings: Setting<Settings>) -> Graph {
        let history: Resource<History> = .init("average/history")
        Graph(prefix: "average") {
            Manifold.computed(Resource<History>("history"), needs: settings.count) { History(count: $0) }
        }
        // A manifold in a prefix has groups of its own, so this one stands outside.
        Manifold.periodic("sampler", every: settings.every, needs: history, .all(of: ResourceGroup<Reader>("inputs"))) {
            (history: History, inputs: [Reader]) in
            history.add(try inputs.reduce(into: [:]) { $0.merge(try $1()) { $1 } })
        }
        Manifold.computed(Resource<Reader>("averages"), needs: history) { (history: History) -> Reader in
            { history.averages }
        }
        .joining(ResourceGroup<Reader>("processors"))
    }
}

/// The last values of each measurement.
private final class History: Sendable {
    private let count: Int
    private let values: Mutex<[String: [Double]]> = .init([:])

    init(count: Int) { self.count = count }

    var averages: [String: Double] { self.values.withLock { $0.mapValues { $0.reduce(0, +) / Double($0.count) } } }

    /// Adds the latest values, and forgets the measurements that no longer exist.
    func add(_ latest: [String: Double]) {
        self.values.withLock { values in
            let earlier: [String: [Double]] = values
            values = [:]
            for (name, value) in latest { values[name] = (earlier[name, default: []] + [value]).suffix(self.count) }
        }
    }
}
