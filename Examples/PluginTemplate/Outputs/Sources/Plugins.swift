public import DependencyEngine
import Foundation
import Logging

/// Returns the latest value of each measurement, by its name.
typealias Reader = @Sendable () throws -> [String: Double]

private let processors: ResourceGroup<Reader> = .init("processors")

private func measurements(of readers: [Reader]) throws -> [(key: String, value: Double)] {
    try readers.flatMap { try $0().sorted { $0.key < $1.key } }
}

/// An output: appends all measurements to a file, which must exist.
public enum Table: EnginePlugin {
    /// The keys of one instance.
    public struct Settings: AgentSettings {
        var every: Duration = .seconds(5)
        var path: String = "measurements.tsv"

        /// Creates the defaults.
        public init() {}
    }

    /// Declares the worker that writes the file.
    public static func graph(_ settings: Setting<Settings>) -> Graph {
        Manifold.periodic("table", every: settings.every, needs: settings.path, .all(of: processors)) { path, readers in
            let rows: [String] = try measurements(of: readers).map { "\(Date().ISO8601Format())\t\($0)\t\($1)\n" }
            let file: FileHandle = try .init(forWritingTo: URL(filePath: path))
            try file.seekToEnd()
            try file.write(contentsOf: Data(rows.joined().utf8))
            try file.close()
        }
    }
}

/// An output: logs a warning for each measurement that exceeds its limit.
public enum Alerts: EnginePlugin {
    /// The keys of one instance.
    public struct Settings: AgentSettings {
        var every: Duration = .seconds(5)
        var limits: [String: Double] = [:]

        /// Creates the defaults.
        public init() {}
    }

    /// Declares the worker that checks the limits.
    public static func graph(_ settings: Setting<Settings>) -> Graph {
        Manifold.periodic("alerts", every: settings.every, needs: settings.limits, .all(of: processors)) {
            limits,
            readers in
            for (name, value) in try measurements(of: readers) where value > limits[name, default: .infinity] {
                Logger.current.warning("\(name) is too high: \(value)")
            }
        }
    }
}
