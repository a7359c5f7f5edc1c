import HoldfastUtilities

@testable import DependencyEngine

/// Two hosts with the same random graph compete for one lease, in simulated time. Their workers get and lose faults,
/// the lease is lost, and operators make requests.
struct RandomHosts {
    static let leaseDuration = Duration.seconds(30)
    /// One duration of the lease, the time to stop a slow worker, and the longest delay of a leadership.
    private static let longestTakeover = Self.leaseDuration + .seconds(15 + 5 + 10)

    private var random: SeededGenerator
    private var hosts: [RandomHost] = []
    /// The hosts that campaign, in the order of their arrival.
    private var queue: [Int] = []
    /// For each host, since when it could work while no host does.
    private var idleSince: [Int: Duration] = [:]

    init(seed: UInt64) throws {
        self.random = SeededGenerator(seed: seed)
        let declared = self.randomGraph()
        for _ in 0..<2 {
            let quarantined = Set(declared.map(\.name).filter { $0 != "leader" && self.chance(0.08) })
            var host = try RandomHost(declared, quarantined: quarantined, seed: seed)
            host.hasWrongClock = self.chance(0.2)
            self.hosts.append(host)
        }
    }

    private mutating func chance(_ probability: Double) -> Bool { self.random.nextUnit() < probability }

    private mutating func pick<Element>(_ elements: [Element]) -> Element {
        elements[Int.random(in: elements.indices, using: &self.random)]
    }

    private mutating func randomGraph() -> [Manifold] {
        var leader = declare("leader", needs: self.pick([[], ["database"]]), readiness: .signalled)
        (leader.form, leader.declaredPolicy) = (.permit, RestartPolicy(maximumDelay: .seconds(5)))
        var graph = [
            declare("database"), leader,
            declare("takeover", needs: ["leader"], readiness: .signalled, isJob: true),
            declare("client", needs: ["leader"] + self.pick([[], ["database"]])).with(\.form, .value),
        ]
        for index in 0..<self.pick([1, 1, 2, 3]) {
            var worker = declare(
                "tenant/worker\(index)",
                needs: [self.pick(["leader", "takeover", "client"])] + self.pick([[], ["database"]]),
                policy: self.pick([
                    nil, nil, RestartPolicy(budget: 3),
                    RestartPolicy(firstDelay: .seconds(200), maximumDelay: .seconds(400)),
                ])
            )
            if self.chance(0.5) {
                (worker.form, worker.settings) = (.periodic, [DeclaredSetting(Duration.seconds(self.pick([5, 200])))])
            }
            graph.append(worker)
        }
        return graph
    }

    /// Lets one second pass, with random events.
    mutating func tick() throws {
        for index in self.hosts.indices {
            try self.disturb(index)
            self.hosts[index].tick()
            if !self.hosts[index].isCampaigning {
                self.queue.removeAll { $0 == index }
            } else if !self.queue.contains(index) {
                self.queue.append(index)
            }
        }
        if !self.queue.isEmpty, !self.hosts.contains(where: \.isHolder) {
            self.hosts[self.queue.removeFirst()].grantLease()
        }
        let isExcused = self.hosts.contains { $0.hasWork || $0.isHolder && !$0.stopped.isEmpty }
        for (index, host) in self.hosts.enumerated() {
            self.idleSince[index] = !isExcused && host.couldWork ? self.idleSince[index] ?? host.rig.now : nil
            if host.rig.now - (self.idleSince[index] ?? host.rig.now) > Self.longestTakeover {
                self.idleSince[index] = nil
                host.violation("no host works, although host \(index) could")
            }
        }
    }

    private mutating func disturb(_ index: Int) throws {
        guard self.chance(0.03) else { return }
        let name = self.pick(
            self.hosts[index].workers + self.hosts[index].workers + ["database", "takeover", "client"]
        )
        switch self.pick(Array(0..<12)) {
        case 0...2: self.hosts[index].faults[name] = self.pick(RandomHost.Fault.allCases)
        case 3, 4: self.hosts[index].faults[name] = nil
        case 5, 6:
            if self.hosts[index].isHolder { self.hosts[index].rig.send(.requestsBounce("lost"), from: "leader") }
        case 7, 8: try self.hosts[index].request(.bounce, self.pick([name, "tenant"]))
        case 9: try self.hosts[index].request(.park, name)
        default: try self.hosts[index].request(.resume, self.hosts[index].stopped.min() ?? name)
        }
    }
}
