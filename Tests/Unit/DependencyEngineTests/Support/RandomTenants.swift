import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Adds tenants with several owners to a `RandomWorld`, and compares the machine with a simple model of the rules for
/// scopes.
///
/// Each scope declares some of the workers `w0` to `w4`, which need only workers with smaller numbers. `w0` and `w1`
/// can join the group `routes`, and `w3` and `w4` can need it.
struct RandomTenants {
    private struct Block {
        /// The prefix of the names of this block's workers, such as `main/eu`. Empty for the workers at the top level
        /// of the main graph.
        var prefix: String
        var workers: [Manifold]
        var nested: [Block]

        var all: [Block] { [self] + self.nested.flatMap(\.all) }

        var content: Graph {
            Graph {
                self.workers
                for block in self.nested {
                    let graph = Graph(prefix: block.prefix.split(separator: "/").suffix(1).joined()) { block.content }
                    block.prefix == "plugin" ? graph.ofPlugin("plugin") : graph
                }
            }
        }

        func fullName(_ name: String) -> String { self.prefix.isEmpty ? name : "\(self.prefix)/\(name)" }
    }

    /// The possible nesting of blocks (groups of workers with a common name prefix). For each prefix, lists the
    /// prefixes that can be nested in it.
    private static let layout = ["": ["main", "plugin"], "main": ["main/eu"], "t": ["t/a", "t/b"], "t/a": ["t/a/eu"]]
    /// The name prefixes whose workers are installed at run time, separately from the main graph. A prefix such as `t`
    /// is listed before the prefixes nested in it, such as `t/c`.
    private static let separate = ["main/x", "t", "t/a/x", "t/c"]

    var world: RandomWorld
    private let version = Locked<UInt64>(0)
    /// The declared blocks (groups of workers with a common name prefix), by prefix. They are the main graph and the
    /// blocks that were installed separately at run time.
    private var declarations: [String: Block] = [:]
    /// The full names of each worker's inputs and groups, as decided when its scope was declared.
    private var expected: [String: [String]] = [:]
    private var parked: Set<String> = []

    private var blocks: [Block] { self.declarations.values.flatMap(\.all).sorted { $0.prefix < $1.prefix } }

    init(seed: UInt64) throws {
        self.world = try RandomWorld(seed: seed, failing: seed.isMultiple(of: 2))
        self.world.send(.run)
        try self.redeclare(self.randomBlock(""))
    }

    mutating func changeSomething() throws {
        let prefix = try #require(Self.separate.randomElement(using: &self.world.random))
        let block = try #require(self.blocks.randomElement(using: &self.world.random))
        switch Int.random(in: 0..<10, using: &self.world.random) {
        case 0: try self.redeclare(self.randomBlock(""))
        case 1: try self.reloadSettings()
        case 2, 3, 4: try self.redeclare(self.randomBlock(prefix))
        case 5 where self.declarations[prefix] != nil:
            self.declarations[prefix] = nil
            try self.apply { try $0.plan(removing: prefix) }
        case 6 where !block.prefix.isEmpty:
            self.parked.insert(block.prefix)
            self.world.send(try self.world.machine.message(for: .park, name: block.prefix))
        case 7: try self.resumeOutermost()
        case 8:
            guard let name = block.workers.first.map({ block.fullName($0.name) }),
                self.expected.removeValue(forKey: name) != nil
            else { break }
            try self.apply { try $0.plan(removing: name) }
        default: self.checkOwner(of: block.prefix)
        }
        self.check()
    }

    /// Stops injecting failures, resumes everything that is parked, and reloads. Then checks that the workers are the
    /// same as in a new machine with the same declarations.
    mutating func compareWithFreshStart() throws {
        self.world.isHealed = true
        while !self.parked.isEmpty { try self.resumeOutermost() }
        var fresh = try MachineRig(self.world.declared)
        for (prefix, block) in self.declarations.sorted(by: { $0.key < $1.key }) {
            // Declare the block of workers again. This restores workers that were removed individually. If the block
            // was installed separately, it also makes the block use the latest declarations of its enclosing scopes.
            try self.redeclare(block)
            let graph = prefix.isEmpty ? block.content : Graph(prefix: prefix) { block.content }
            _ = fresh.machine.apply(try fresh.machine.plan(installing: graph, owner: .runTime), now: .zero)
        }
        self.world.run(until: self.world.now + .seconds(self.world.chance(0.5) ? 0.1 : 300))
        try self.reloadSettings()
        for _ in 1...2 {
            self.world.endAbandonedInstances()
            self.world.run(until: self.world.now + .seconds(300))
            for id in self.world.machine.nodes.indices where self.world.machine.nodes[id].hold != .parkedOnRequest {
                self.world.send(.request(.resume, id))
            }
        }
        self.world.run(until: self.world.now + .seconds(300))
        let workers = self.world.machine.makeReport(now: self.world.now).manifolds.filter { $0.state != .unknown }
        func describe(_ worker: ManifoldReport) -> [String] { [worker.name] + worker.inputs.map(\.name).sorted() }
        if workers.map(describe) != fresh.report.manifolds.map(describe) {
            self.world.violation("the graph differs from a fresh one")
        }
        for worker in workers where worker.state != .ready {
            self.world.violation("\(worker.name): \(worker.reason ?? "")")
        }
        for (key, instance) in self.world.instances where !instance.isAbandoned {
            let name = self.world.machine.nodes[key.id].name
            if self.expected[name] != nil, !instance.versions.isSubset(of: [self.version.withLock { $0 }]) {
                self.world.violation("\(name) has missed a reload")
            }
        }
    }

    private mutating func randomBlock(_ prefix: String) -> Block {
        let numbers = (0..<5).filter { _ in prefix.isEmpty || self.world.chance(0.6) }
        let nested = Self.layout[prefix, default: []].filter { _ in self.world.chance(0.8) }
        return Block(
            prefix: prefix,
            workers: numbers.map { self.randomWorker($0) },
            nested: nested.map { self.randomBlock($0) }
        )
    }

    private mutating func randomWorker(_ number: Int) -> Manifold {
        let inputs = (0..<number).filter { _ in self.world.chance(0.4) }.map { "w\($0)" }
        let (usesGroup, isJob) = (self.world.chance(0.5), self.world.chance(0.2))
        var worker = declare(
            "w\(number)",
            needs: Array(inputs.prefix(2)),
            deferred: Array(inputs.dropFirst(2)),
            collects: usesGroup && number > 2 ? ["routes"] : [],
            joins: usesGroup && number < 2 ? ["routes"] : [],
            readiness: isJob ? .signalled : .started,
            isJob: isJob
        )
        // Always declare version 0 of the settings, as if the worker still used the settings with which it first
        // started. `source` returns the current version.
        let source = SettingSource { [version] in version.withLock { $0 } }
        if self.world.chance(0.4) { worker.settings = [DeclaredSetting(UInt64(0), source: source)] }
        return worker
    }

    private mutating func reloadSettings() throws {
        self.version.withLock { $0 += 1 }
        try self.redeclare(try #require(self.declarations[""]))
    }

    private mutating func resumeOutermost() throws {
        guard let prefix = self.parked.min() else { return }
        self.parked.remove(prefix)
        self.world.send(try self.world.machine.message(for: .resume, name: prefix))
    }

    private mutating func redeclare(_ declaration: Block) throws {
        self.declarations[declaration.prefix] = declaration
        for block in declaration.all {
            let scopes = self.blocks.filter { block.fullName("").hasPrefix($0.fullName("")) }
            func nearest(_ name: String, _ declares: (Manifold) -> Bool) -> String {
                scopes.last { $0.workers.contains(where: declares) }?.fullName(name) ?? name
            }
            let group = nearest("routes") { !$0.neededGroups.isEmpty }
            for worker in block.workers {
                let inputs = worker.edges.map { edge in
                    edge.isGroup ? group : nearest(edge.name) { $0.name == edge.name }
                }
                self.expected[block.fullName(worker.name)] = inputs + worker.groups.map { _ in group }
            }
        }
        var (prefix, graph) = (declaration.prefix, declaration.content)
        guard prefix.isEmpty else {
            return try self.apply { try $0.plan(updating: prefix, to: Graph(prefix: prefix) { graph }) }
        }
        // Give each worker of the main graph the latest settings, as a real reload does.
        for (index, worker) in graph.manifolds.enumerated() {
            graph.manifolds[index].settings = worker.settings.map(\.latest)
        }
        try self.apply { try $0.plan(reloading: graph) }
    }

    private mutating func apply(_ makePlan: (EngineMachine) throws -> GraphPlan) throws {
        let plan = try makePlan(self.world.machine)
        self.world.step { [now = self.world.now] machine in
            _ = machine.apply(plan, now: now)
            return machine.takeActions()
        }
        let blocks = self.blocks
        let names = Set(blocks.flatMap { $0.workers.map(\.name).map($0.fullName) })
        self.expected = self.expected.filter { names.contains($0.key) }
        // Update the test's list of parked (deliberately stopped) prefixes. Remove each prefix whose declaration was
        // removed, unless other workers are still declared under that prefix.
        self.parked.subtract(
            plan.previousPrefixes.filter { prefix in !blocks.contains { $0.fullName("").hasPrefix("\(prefix)/") } }
        )
    }

    private func checkOwner(of prefix: String) {
        guard !prefix.isEmpty else { return }
        let (machine, graph) = (self.world.machine, Graph(prefix: prefix) {})
        let isOfRunTime = self.declarations[""]?.all.contains { $0.prefix == prefix } == false
        let plans = [
            try? machine.plan(installing: graph, owner: .runTime), try? machine.plan(updating: prefix, to: graph),
            try? machine.plan(removing: prefix),
        ]
        if plans.map({ $0 != nil }) != [false, isOfRunTime, isOfRunTime] {
            self.world.violation("\(prefix) has the wrong owner")
        }
    }

    func check() {
        let machine = self.world.machine
        var declared: [String: [String]] = [:]
        for (id, node) in machine.nodes.enumerated() where node.name.contains("w") {
            declared[node.name] = machine.futureManifold(id, without: []).map {
                $0.edges.map(\.name) + $0.groups.map(\.group)
            }
            guard node.isRunning else { continue }
            if self.parked.contains(where: { node.name.hasPrefix("\($0)/") }) {
                self.world.violation("\(node.name) runs under a parked prefix")
            }
            for input in node.inputs {
                // Check where each input comes from. An ordinary input must come from the worker's own scope or from an
                // enclosing one. A member of a group must come from the worker's own scope or from one nested in it.
                let (own, other) = (node.name.dropLast(2), machine.nodes[input.provider].name.dropLast(2))
                if input.group == nil ? !own.hasPrefix(other) : !other.hasPrefix(own) {
                    self.world.violation("\(node.name) gets a value of \(other)")
                }
            }
        }
        if declared != self.expected { self.world.violation("the inputs are \(declared) instead of \(self.expected)") }
    }
}
