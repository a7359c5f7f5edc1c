import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite struct RandomSettlingTests {
    /// Starts a random graph whose starts all take longer than the settle window. Returns it when it has settled.
    private func settle(size: Int, longestStart: Int, seed: UInt64) throws -> MachineRig {
        var random = SeededGenerator(seed: seed)
        let optionalPercent = [30, 60, 100].randomElement(using: &random) ?? 100
        let graph = (0..<size).map { number in
            let providers = (max(number - 4, 0)..<number).shuffled(using: &random).prefix(
                .random(in: 1...3, using: &random)
            )
            let optional = providers.filter { _ in Int.random(in: 0..<100, using: &random) < optionalPercent }
            let required = providers.filter { !optional.contains($0) }
            return declare("w\(number)", needs: required.map { "w\($0)" }, optional: optional.map { "w\($0)" })
        }
        var rig = try MachineRig(graph)
        var ends: [String: Duration] = [:]
        while !rig.machine.isSettled {
            try #require(rig.now < .seconds(3_600))
            for line in rig.take().map({ $0.split(separator: " ").map(String.init) })
            where ["start", "stop"].contains(line[0]) {
                ends[line[1]] =
                    rig.now + .milliseconds(line[0] == "stop" ? 1 : .random(in: 51...longestStart, using: &random))
            }
            let next = try #require((ends.values + [rig.machine.nextDeadline()].compactMap(\.self)).min())
            rig.advance(next - rig.now)
            for name in ends.filter({ $0.value <= rig.now }).keys.sorted() {
                ends[name] = nil
                if rig.node(name).isStopRequested {
                    rig.ended(name)
                } else if rig.node(name).phase == .starting {
                    rig.started(name)
                }
            }
        }
        #expect(rig.machine.nodes.allSatisfy { $0.isReady && !$0.received.contains(0) })
        return rig
    }

    @Test("with slow starts, no worker starts more than three times, however deep the graph is", arguments: [10, 40])
    func starts(size: Int) async throws {
        try await eachSeed(count: 30) { seed in
            let rig = try self.settle(size: size, longestStart: 100, seed: seed)
            try #require(rig.machine.nodes.allSatisfy { $0.generation <= 3 }, "\(rig.machine.nodes.map(\.generation))")
        }
    }

    @Test("a graph that settles for minutes restarts no worker more often than once in five seconds")
    func longSettling() async throws {
        try await eachSeed(count: 5) { seed in
            let rig = try self.settle(size: 100, longestStart: 1_000, seed: seed)
            let limit = 3 + Int(rig.now / .seconds(5))
            try #require(
                rig.machine.nodes.allSatisfy { $0.generation <= limit },
                "\(rig.machine.nodes.map(\.generation))"
            )
        }
    }
}
