import HoldfastUtilities
import Testing

@testable import DependencyEngine

#if DEBUG
    /// Checks that the engine's state machine scales, by counting its steps for two numbers of tenants; see
    /// `StepCounter`. Each tenant has a database, which needs one shared worker, and two manifolds that need the
    /// database.
    @Suite struct StepCountTests {
        private struct Tenants {
            var machine = EngineMachine(configuration: EngineConfiguration(seed: 1))
            var waits = ReadyWaits()
            var outcomes: [ReadyWaits.Outcome] = []
            private var replies: ArraySlice<EngineMessage> = []

            init(count: Int) throws {
                self.apply(
                    try self.machine.plan(
                        installing: [declare("shared"), declare("router", collects: ["routes"])],
                        owner: .runTime
                    )
                )
                for number in 0..<count { try self.add("t/\(number)", groups: ["routes"]) }
            }

            mutating func add(_ prefix: String, groups: [String] = [], site: String? = nil) throws {
                let graph = Graph(prefix: prefix) {
                    declare("db", needs: ["shared"], site: site)
                    declare("cache", needs: ["db"], collects: ["own"], site: site)
                    declare("web", needs: ["db", "cache"], joins: groups, site: site)
                }
                self.apply(try self.machine.plan(updating: prefix, to: graph))
            }

            mutating func apply(_ plan: GraphPlan) {
                _ = self.machine.apply(plan, now: .zero)
                self.perform(self.machine.takeActions())
            }

            /// Sends these messages, and then the replies of the workers until there are no more.
            mutating func run(_ messages: [EngineMessage] = [], at now: Duration = .zero) {
                self.replies += messages
                while let message = self.replies.popFirst() { self.perform(self.machine.handle(message, now: now)) }
            }

            private mutating func perform(_ actions: [MachineAction]) {
                self.outcomes += self.waits.update(after: actions, in: self.machine).map(\.outcome)
                for action in actions {
                    switch action {
                    case .start(let id, let generation):
                        self.replies.append(.worker(id, generation: generation, .started(output: nil)))
                    case .stop(let id):
                        self.replies.append(.worker(id, generation: self.machine.nodes[id].generation, .ended))
                    default: break
                    }
                }
            }
        }

        private func steps(_ body: () throws -> Void) rethrows -> Int {
            let counter = Locked(0)
            try StepCounter.$current.withValue(counter, operation: body)
            return counter.withLock { $0 }
        }

        @Test(
            "an event for all tenants costs the same for each, however many there are",
            arguments: ["start", "ready", "restart", "failure", "update", "removal"]
        )
        func allTenants(event: String) throws {
            let costs = try [50, 400].map { count in
                var tenants = try Tenants(count: count)
                if !["start", "ready"].contains(event) { tenants.run([.run]) }
                let prefixes = (0..<count).map { "t/\($0)" }
                let databases = prefixes.compactMap { tenants.machine.ids["\($0)/db"] }
                let total = try self.steps {
                    switch event {
                    case "start": tenants.run([.run])
                    case "ready":
                        #expect(
                            tenants.waits.add(1, for: tenants.machine.nodes.map(\.name), in: tenants.machine) == nil
                        )
                        tenants.run([.run])
                        #expect(tenants.outcomes == [.ready])
                    case "restart": tenants.run(databases.map { .request(.bounce, $0) })
                    case "failure":
                        tenants.run(databases.map { .worker($0, generation: 1, .failed(MachineFailure(Broken()))) })
                    case "update":
                        // No worker ends before the last update, so all earlier replacements are still pending.
                        for prefix in prefixes { try tenants.add(prefix, groups: ["routes"], site: "New.swift:1") }
                        tenants.run()
                    default:
                        for prefix in prefixes { tenants.apply(try tenants.machine.plan(removing: prefix)) }
                        tenants.run()
                    }
                }
                return total / count
            }
            #expect(costs[0] > 0 && costs[1] <= costs[0] * 11 / 10, "\(costs)")
        }

        @Test("adding a manifold to the end of a chain costs the same, however long the chain is")
        func chain() throws {
            let costs = try [10, 400].map { count in
                var rig = try MachineRig((1...count).map { declare("w\($0)", needs: ["w\($0 - 1)"]) }, running: false)
                return try self.steps { try rig.install([declare("last", needs: ["w\(count)"])]) }
            }
            #expect(costs[0] > 0 && costs[1] == costs[0])
        }

        @Test("adding, restarting, parking and removing one tenant costs the same in a large graph with a long past")
        func oneTenant() throws {
            let costs = try [10, 400].map { count in
                var tenants = try Tenants(count: count)
                tenants.run([.run])
                for _ in 0..<count { tenants.run([try tenants.machine.message(for: .bounce, name: "router")]) }
                tenants.run([.timer(.seconds(60))], at: .seconds(60))
                return try self.steps {
                    try tenants.add("t/new")
                    tenants.run()
                    tenants.run([.timer(.seconds(120))], at: .seconds(120))
                    for request in [OperatorRequest.bounce, .park, .resume] {
                        tenants.run([try tenants.machine.message(for: request, name: "t/new")])
                    }
                    tenants.apply(try tenants.machine.plan(removing: "t/new"))
                    tenants.run()
                }
            }
            #expect(costs[0] > 0 && costs[1] == costs[0])
        }
    }
#endif
