import DependencyEngine
import EngineAgent

/// The configuration, with a part for each manifold that uses it.
struct Configuration: AgentSettings {
    struct HTTP: Codable, Sendable, Equatable {
        var host = "127.0.0.1"
        var port: UInt16 = 8080
    }

    struct Database: Codable, Sendable, Equatable {
        /// How long a statement waits while another program, such as a backup, has locked the file.
        var busySeconds = 5.0
    }

    struct Tidier: Codable, Sendable, Equatable {
        var interval = Duration.seconds(60)
    }

    static let restartKeys = ["directory"]

    /// Contains one database file for each tenant.
    var directory = "tenants"
    var http = HTTP()
    var database = Database()
    var tidier = Tidier()

    func validate() throws {
        guard (0...60).contains(self.database.busySeconds) else {
            throw ConfigurationError(#""database.busySeconds" must be between 0 and 60"#)
        }
        guard self.tidier.interval >= .seconds(1) else {
            throw ConfigurationError(#""tidier.interval" must be at least 1s"#)
        }
    }
}
