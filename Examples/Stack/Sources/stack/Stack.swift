import DependencyEngine
import EngineAgent
import Foundation
import ProcessWorkers

@main struct Stack: Agent {
    struct Settings: AgentSettings {
        var port: UInt16 = 8000
        /// The directory for the database and the Unix sockets.
        var directory = "run"
    }

    static func graph(_ settings: Setting<Settings>) -> Graph {
        let data = Resource<String>("data")
        let (postgres, migration, redis) = (
            Resource<Void>("postgres"), Resource<Void>("migration"), Resource<Void>("redis")
        )

        Manifold.job(data, needs: settings.directory) { directory in
            let (files, path) = (FileManager.default, URL(filePath: directory).standardizedFileURL.path)
            guard !files.fileExists(atPath: "\(path)/postgres") else { return path }
            // Use another name until the database is complete, because this job can be interrupted.
            try? files.removeItem(atPath: "\(path)/postgres.new")
            try await Program("initdb", ["--auth", "peer", "\(path)/postgres.new"]).run(logLevel: .debug)
            try files.moveItem(atPath: "\(path)/postgres.new", toPath: "\(path)/postgres")
            return path
        }

        Manifold.process(postgres.name, needs: data) { data in
            Program("postgres", ["-D", "\(data)/postgres", "-k", data, "-h", ""], stopSignal: .interrupt)
        }
        .readiness(.signalled(within: .seconds(300)))
        .stopping(graceful: .seconds(60))

        Manifold.job(migration, needs: data, postgres) { data, _ in
            try await Program(
                "psql",
                ["-h", data, "postgres", "-c", "CREATE TABLE IF NOT EXISTS visits (time timestamptz)"]
            ).run()
        }

        Manifold.process(redis.name, needs: data) { data in
            Program(
                "redis-server",
                ["--port", "0", "--unixsocket", "redis.socket", "--supervised", "systemd"],
                directory: data
            )
        }
        .readiness(.signalled(within: .seconds(30)))

        // gunicorn sends READY=1 before it has loaded the application, so a probe is more reliable.
        Manifold.process("web", needs: settings.port, data, .all(of: postgres, migration, redis)) { port, data, _ in
            Program(
                "gunicorn",
                ["--bind", "127.0.0.1:\(port)", "--workers", "2", "web:application"],
                environment: ["DATA": data, "PYTHONDONTWRITEBYTECODE": "1"]
            )
        } ready: { port, _, _ in
            try await Program("curl", ["-fsS", "--noproxy", "*", "http://127.0.0.1:\(port)/health"]).run(
                logLevel: .debug
            )
        }
        .liveness(.probed())
    }
}
