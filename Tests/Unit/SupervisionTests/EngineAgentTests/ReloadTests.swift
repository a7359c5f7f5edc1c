import DependencyEngine
import DependencyEngineTesting
import FoundationEssentials
import HoldfastTestSupport
import HoldfastUtilities
import Logging
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(10))) struct ReloadTests {
    struct Queue: AgentSettings {
        enum Behaviour: String, Codable, CaseIterable { case runs, keepsStarting, fails, parksItself }

        var name = ""
        var threads = 1
        var behaviour = Behaviour.runs
        var needsDatabase = false

        func validate() throws { if self.threads < 1 { throw ConfigurationError("too few threads") } }
    }

    struct Settings: AgentSettings {
        static let restartKeys = ["port"]
        static let liveKeys = ["motto"]

        var database = 0
        var queues: [Queue] = []
        var tenants: [String: [Queue]] = [:]
        var port = 0
        var motto = ""
        var captured = ""

        /// The path of each worker, and the queue settings that the worker would receive if the agent were newly
        /// started with this configuration.
        var workers: [(path: String, queue: Queue)] {
            self.queues.map { ($0.name, $0) }
                + self.tenants.flatMap { tenant, queues in queues.map { ("\(tenant)/\($0.name)", $0) } }
        }

        var isValid: Bool {
            Set(self.workers.map(\.path)).count == self.workers.count && self.workers.allSatisfy { $1.threads > 0 }
        }

        func load() throws -> LoadedSettings<Self> {
            try LoadedSettings(SettingsSources(file: Array(JSONEncoder().encode(self))))
        }
    }

    /// An agent whose workers record what they have received.
    private struct Shop {
        let agent: ConfiguredEngine<Settings>
        let starts = Locked<[String: (generation: Int, queue: Queue, captured: String)]>([:])

        init(_ settings: Settings, in engine: Engine) async throws {
            let database = Resource<Int>("database")
            let worker = { @Sendable [starts] (queue: Setting<Queue>, prefix: String, captured: String) in
                let databases = queue.current.needsDatabase && prefix.isEmpty ? [database] : []
                return Manifold(queue.current.name, needs: queue, .all(of: databases)) { queue, _ in
                    let generation = await engine.report()[prefix + queue.name]?.generation ?? 0
                    starts.withLock { $0[prefix + queue.name] = (generation, queue, captured) }
                    switch queue.behaviour {
                    case .runs: break
                    case .keepsStarting: try await engine.clock.sleep(for: .seconds(1))
                    case .fails: throw ConfigurationError("broken")
                    case .parksItself: throw Verdict.park("not needed")
                    }
                    return ClosureWorker { await $0.stop.wait() }
                }
            }
            self.agent = try await ConfiguredEngine(
                engine,
                settings: settings.load(),
                stateDirectory: nil,
                plugins: nil,
                logger: Logger(label: "test")
            ) { settings in
                Graph {
                    Manifold.computed(database, needs: settings.database) { $0 }
                    for index in settings.current.queues.indices {
                        worker(Setting(settings.current.queues[index]), "", settings.current.captured)
                    }
                    for tenant in settings.current.tenants.keys {
                        Graph(prefix: tenant) {
                            for queue in settings.current.tenants[tenant] ?? [] {
                                worker(Setting(queue), "\(tenant)/", "")
                            }
                        }
                    }
                }
            }
        }

        /// Waits until no worker can change its state unless the clock advances. Then returns a description of each
        /// worker.
        func workers() async throws -> [String: (state: ManifoldState, generation: Int, queue: Queue?)] {
            while true {
                try Task.checkCancellation()
                let (report, starts) = (await self.agent.control.engine.report(), self.starts.withLock { $0 })
                let isQuiet = report.manifolds.allSatisfy { worker in
                    guard worker.state == .starting else { return ![.waiting, .stopping].contains(worker.state) }
                    return starts[worker.name].map {
                        $0.generation == worker.generation && $0.queue.behaviour == .keepsStarting
                    } == true
                }
                guard isQuiet else { continue }
                self.starts.withLock { $0 = $0.filter { report[$0.key] != nil } }
                return report.manifolds.reduce(into: [:]) {
                    $0[$1.name] = ($1.state, $1.generation, starts[$1.name]?.queue)
                }
            }
        }
    }

    private func withShop<Result>(_ settings: Settings, _ body: (Shop, Engine) async throws -> Result) async throws
        -> Result
    {
        try await withEngine(clock: ManualClock(), failing: ["*"]) { engine in
            try await body(Shop(settings, in: engine), engine)
        }
    }

    private func change(_ settings: Settings, using random: inout SeededGenerator) -> Settings {
        func number(below limit: Int) -> Int { .random(in: 0..<limit, using: &random) }
        func change(_ queues: inout [Queue]) {
            let (name, index) = ("q\(number(below: 6))", number(below: max(queues.count, 1)))
            switch queues.isEmpty ? 0 : number(below: 7) {
            case 0...1:
                queues.insert(Queue(name: name, behaviour: Queue.Behaviour.allCases[number(below: 4)]), at: index)
            case 2: queues.remove(at: index)
            case 3: queues[index].threads = number(below: 4)
            case 4: queues[index].behaviour = Queue.Behaviour.allCases[number(below: 4)]
            case 5: queues[index].needsDatabase.toggle()
            default: queues.reverse()
            }
        }
        var new = settings
        for _ in 0...number(below: 4) {
            let tenant = "t\(number(below: 2))"
            switch number(below: 10) {
            case 0: new.database += 1
            case 1: new.tenants[tenant] = nil
            case 2...4: change(&new.tenants[tenant, default: []])
            default: change(&new.queues)
            }
        }
        return new
    }

    @Test(
        "after any sequence of reloads, the workers are those of a fresh start, and unaffected ones have not restarted"
    )
    func randomReloads() async throws {
        for seed in seeds(count: 200) {
            var (random, settings, parked) = (SeededGenerator(seed: seed), Settings(), Set<String>())
            try await self.withShop(settings) { shop, engine in
                for _ in 0..<5 {
                    if random.next() % 4 == 0,
                        let path = settings.workers.map(\.path).sorted().randomElement(using: &random)
                    {
                        if parked.contains(path) { try await engine.resume(path) } else { try await engine.park(path) }
                        parked.formSymmetricDifference([path])
                    }
                    let (old, before, new) = (settings, try await shop.workers(), self.change(settings, using: &random))
                    let isAccepted = (try? await shop.agent.reload(new.load())) != nil
                    try #require(isAccepted == new.isValid, "seed \(seed)")
                    if isAccepted { settings = new }
                    let (after, fresh) = (
                        try await shop.workers(),
                        try await self.withShop(settings) { shop, _ in try await shop.workers() }
                    )
                    try #require(Set(after.keys) == Set(fresh.keys), "seed \(seed)")
                    parked.formIntersection(after.keys)
                    for (path, worker) in after {
                        let isAsExpected =
                            parked.contains(path)
                            ? worker.state == .parked
                            : worker.state == fresh[path]?.state && worker.queue == fresh[path]?.queue
                        try #require(isAsExpected, "seed \(seed), \(path)")
                        guard let previous = before[path], previous.queue == worker.queue else { continue }
                        let usesDatabase =
                            path == "database" || settings.queues.contains { $0.name == path && $0.needsDatabase }
                        let restarts =
                            usesDatabase && old.database != settings.database && !parked.contains(path) ? 1 : 0
                        try #require(worker.generation - previous.generation == restarts, "seed \(seed), \(path)")
                    }
                }
            }
        }
    }

    @Test("reloads in quick succession end with the last settings", arguments: UInt64(0)..<30)
    func overlappingReloads(seed: UInt64) async throws {
        var (random, settings) = (SeededGenerator(seed: seed), Settings())
        try await self.withShop(settings) { shop, engine in
            for _ in 0..<20 {
                let new = self.change(settings, using: &random)
                if new.isValid { settings = new }
                _ = try await shop.agent.reload(settings.load())
            }
            let expected = Dictionary(uniqueKeysWithValues: settings.workers)
            while try await shop.workers().compactMapValues(\.queue) != expected {}
        }
    }

    @Test("the settings of a plugin follow the agent's rules, and an invalid one changes nothing")
    func pluginSettings() async throws {
        enum Plugin: EnginePlugin {
            static func graph(_ settings: Setting<Settings>) -> Graph {
                Manifold.computed(Resource<Int>("sum"), needs: settings.database, settings.port) { $0 + $1 }
            }
            typealias Settings = ReloadTests.Settings
        }
        func load(_ plugins: String) throws -> LoadedSettings<NoSettings> {
            try LoadedSettings(SettingsSources(file: Array(#"{"plugins": {\#(plugins)}}"#.utf8)))
        }
        try await withEngine { engine in
            let agent = try await ConfiguredEngine(
                engine,
                settings: load(""),
                stateDirectory: nil,
                linkedPlugins: [LinkedPlugin("Sum", Plugin.self)],
                plugins: nil,
                logger: Logger(label: "test")
            ) { _ in [] }
            let result = try await agent.reload(load(#""Sum": {"database": 2, "port": 1}"#))
            #expect(
                result.summary == "changed plugins.Sum.database; restarted sum"
                    && result.failures.first?.hasSuffix("plugins.Sum.port") == true
            )
            for (text, key) in [(#""Sum": {"databse": 3}"#, "plugins.Sum.databse"), (#""Sun": {}"#, "plugins.Sun")] {
                let error = await #expect(throws: ConfigurationError.self) { try await agent.reload(load(text)) }
                #expect(error?.description.contains(key) == true)
            }
            #expect(try await engine.value(of: Resource<Int>("sum")) == 2)
            #expect(await engine.report()["sum"]?.origin == "Sum")
        }
    }

    @Test("a reload reports its changes, the keys that need a restart, and those that have reached no worker")
    func report() async throws {
        var settings = Settings(
            queues: [Queue(name: "a", needsDatabase: true), Queue(name: "b"), Queue(name: "c")],
            tenants: ["t": []]
        )
        try await self.withShop(settings) { shop, engine in
            _ = try await shop.workers()
            settings.tenants["t"] = [settings.queues.removeLast()]
            (settings.database, settings.port, settings.motto, settings.captured) = (1, 1, "new", "new")
            let result = try await shop.agent.reload(settings.load())
            #expect(
                result.summary
                    == "changed database, motto, queues, tenants.t; added t/c; removed c; restarted a, database"
            )
            #expect(result.failures.count == 1 && result.failures.first?.hasSuffix("agent: port") == true)
            #expect(result.warnings.count == 1 && result.warnings.first?.hasSuffix("use captured") == true)
            #expect(shop.agent.settings.value.port == 0)
            try await engine.bounce("b")
            _ = try await shop.workers()
            #expect(shop.starts.withLock { $0["b"]?.captured } == "new")
        }
    }
}
