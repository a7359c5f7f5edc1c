import DependencyEngine
import EngineAgent
import Logging
import ProcessWorkers

/// The agent that `AgentTests` runs.
@main struct Shop: Agent {
    struct Settings: AgentSettings {
        var greeting = "hello"
        var savingSeconds = 0
        var canSave = true
        var traps = false
        var hangs = false
        var password: Secret?
        var regions: [String] = []
        /// If this is set, the agent has a job that ends with this status, and a periodic worker.
        var migrationStatus: Int32?
    }

    struct MigrationError: ExitStatusError {
        let exitStatus: Int32
    }

    static let plugins = [LinkedPlugin("Queue", Queue.self)]

    static func graph(_ settings: Setting<Settings>) -> Graph {
        Manifold("database") {
            ClosureWorker { context in
                await context.stop.wait()
                try await context.clock.sleep(for: .seconds(settings.current.savingSeconds))
                guard settings.current.canSave else { throw ConfigurationError("the disk is full") }
                context.logger.info("saved")
            }
        }
        if settings.current.traps { Manifold.job("import") { fatalError("bad record") }.quarantinable() }
        if settings.current.hangs {
            Manifold("stuck") {
                ClosureWorker { _ in try await Task { try await Task.sleep(for: .seconds(999)) }.value }
            }
            .stopping(graceful: .milliseconds(50), cancelled: .milliseconds(50))
        }
        if let password = settings.current.password {
            Manifold.process(Resource<Void>("cache"), needs: settings.password) { _ in
                print("the password has \(password.value.count) letters")
                return Program("sh", ["-c", "env; echo using $0; exec sleep 999", password.value])
            }
        }
        for region in settings.current.regions { Manifold.job(region) {} }
        if let status = settings.current.migrationStatus {
            Manifold.job("migrate", needs: Resource<Void>("database")) { _ in
                if status != 0 { throw MigrationError(exitStatus: status) }
            }
            Manifold.periodic("report", every: .seconds(86_400)) { Logger.current.info("reporting") }
        }
        Graph(prefix: "tenants") {
            Manifold("web", needs: settings.greeting, Resource<Void>("database")) { greeting, _ in
                Logger.current.info("greeting with \(greeting)")
                return ClosureWorker { await $0.stop.wait() }
            }
        }
    }
}
