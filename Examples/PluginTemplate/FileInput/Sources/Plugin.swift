public import DependencyEngine
import FoundationEssentials

/// Returns the latest value of each measurement, by its name.
typealias Reader = @Sendable () throws -> [String: Double]

/// An input: measures the first number in a file.
public enum Plugin: EnginePlugin {
    /// The keys of one instance.
    public struct Settings: AgentSettings {
        var name: String = "load"
        var path: String = "/proc/loadavg"

        /// Creates the defaults.
        public init() {}
    }

    /// Declares a member of the group `inputs`.
    public static func graph(_ settings: Setting<Settings>) -> Graph {
        Graph(prefix: "file") {
            Manifold.computed(Resource<Reader>("reader"), needs: settings) { (settings: Settings) -> Reader in
                // Fail at the start if the file is wrong. The other plugins then continue without this one.
                _ = try Self.number(in: settings.path)
                return { [settings.name: try Self.number(in: settings.path)] }
            }
            .joining(ResourceGroup<Reader>("inputs"))
        }
    }

    private static func number(in path: String) throws -> Double {
        let text: String = try String(contentsOfFile: path, encoding: .utf8)
        guard let number = text.split(whereSeparator: \.isWhitespace).first.flatMap({ Double($0) }) else {
            throw ConfigurationError("\(path) does not begin with a number: correct the setting \"path\"")
        }
        return number
    }
}
