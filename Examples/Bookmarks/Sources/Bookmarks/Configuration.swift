import DependencyEngine
import EngineAgent

/// The configuration, with a part for each manifold that uses it.
struct Configuration: AgentSettings {
    struct HTTP: Codable, Sendable, Equatable {
        var host = "127.0.0.1"
        var port: UInt16 = 8080
    }

    struct Database: Codable, Sendable, Equatable {
        var path = "bookmarks.sqlite"
    }

    struct Tidier: Codable, Sendable, Equatable {
        var seconds = 60.0
    }

    var http = HTTP()
    var database = Database()
    var tidier = Tidier()

    func validate() throws {
        guard (1...86_400).contains(self.tidier.seconds) else {
            throw ConfigurationError(#""tidier.seconds" must be between 1 and 86400"#)
        }
    }
}
