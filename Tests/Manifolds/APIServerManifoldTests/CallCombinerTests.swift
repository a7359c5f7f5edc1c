import HoldfastResources
import Leases
import NIOEmbedded
import RPC
import Testing
import Utilities

@testable import APIServerManifold

@Suite struct CallCombinerTests {
    private typealias Call = (operations: [LeaseOperation], timeout: Duration)

    /// The name of the lease and the outcome in the response to each call, by the call's position.
    private let responses = Locked<[Int: [JSONValue?]]>([:])

    private func call(_ number: UInt64, isClaim: Bool = true, in namespace: String = "lease", seconds: Int = 5) -> Call
    {
        let key = LeaseKey(namespace: namespace, model: "model", name: "\(number)")
        let command: LeaseCommand =
            isClaim ? .claim(key, holder: "a", milliseconds: 30_000) : .extend(key, holder: "a", milliseconds: 30_000)
        return (
            [LeaseOperation(id: OperationID(high: 1, low: number), notAfter: .zero, command: command)],
            .seconds(seconds)
        )
    }

    /// Adds each list of calls in one task of the event loop, and returns the operation ids of each group or call that was started.
    private func combine(_ reads: [Call]...) async throws -> [[UInt64]] {
        let (loop, started) = (NIOAsyncTestingEventLoop(), Locked<[[LeaseOperation]]>([]))
        let combiner = CallCombiner(eventLoop: loop) { group in started.withLock { $0.append(group.operations) }
        }
        for calls in reads {
            try await loop.executeInContext {
                for call in calls
                where !combiner.add(call.operations, timeout: call.timeout, isBrief: false, RPCReply { _ in }) {
                    started.withLock { $0.append(call.operations) }
                }
            }
            await loop.run()
        }
        return started.withLock { $0.map { $0.map(\.id.low) } }
    }

    @Test("up to 15 calls that arrive together form a group")
    func groups() async throws {
        #expect(
            try await self.combine((0..<17).map { self.call($0) }, [self.call(17)]) == [Array(0..<15), [15, 16], [17]]
        )
    }

    @Test("a group has one time-out, and only claims or only extensions, but no heartbeats")
    func keys() async throws {
        let calls = [
            self.call(0, seconds: 1), self.call(1), self.call(2, isClaim: false), self.call(3, isClaim: false),
            self.call(4, isClaim: false, in: LeaseNamespace.session),
            self.call(5, isClaim: false, in: LeaseNamespace.session),
        ]
        #expect(try await self.combine(calls) == [[0], [1], [2, 3], [4], [5]])
    }

    @Test("critical claims and calls with several operations start separately, and after earlier calls")
    func others() async throws {
        var pair = self.call(2)
        pair.operations += self.call(3).operations
        let critical = self.call(1, in: LeaseNamespace.singularController)
        #expect(try await self.combine([self.call(0), critical, pair]) == [[0], [1], [2, 3]])
    }

    /// Performs a group with claims of the leases `0` and `1`, and returns the meter that counts them.
    private func performPair(with leases: FakeLeases) throws -> APIMeter {
        let group = CallCombiner.Group(
            key: .init(method: .claim, timeout: .seconds(3), isBrief: false),
            operations: self.call(0).operations + self.call(1).operations,
            replies: [0, 1].map { position in
                RPCReply { response in
                    let result = (try? response.get().value)?["results"]?.array?.first
                    self.responses.withLock { $0[position] = [result?["lease"], result?["outcome"]] }
                }
            }
        )
        let services = try TestServices(leases: leases).services
        services.perform(group, cancellation: CancellationToken())
        return services.meter
    }

    @Test("each call gets its own outcome and is counted once, together or separately", arguments: [true, false])
    func outcomes(isTogether: Bool) throws {
        let leases = FakeLeases {
            $0.performsTogether = isTogether
            $0.perform = { .applied($0.key.name == "0" ? .notHeld : nil, index: 1) }
        }
        let statistics = try self.performPair(with: leases).statistics
        #expect(leases.timeouts == Array(repeating: .seconds(3), count: isTogether ? 1 : 2))
        #expect(self.responses.withLock { $0 } == [0: ["0", "never"], 1: ["1", "applied"]])
        #expect(statistics.calls.map(\.count) == [2] && statistics.callsInFlight == 0)
    }

    @Test("a call gets its response although another one of its group has no outcome yet")
    func earlyResponse() throws {
        let leases = FakeLeases { $0.completes = false }
        let meter = try self.performPair(with: leases)
        let call = try #require(leases.openCalls.first)
        call.progress?(call.operations, [nil, .applied(nil, index: 1)])
        #expect(self.responses.withLock { $0 } == [1: ["1", "applied"]])
        call.completion(call.operations, [.applied(.notHeld, index: 2), .applied(nil, index: 1)])
        #expect(self.responses.withLock { $0[0] } == ["0", "never"])
        #expect(meter.statistics.calls.map(\.count) == [2])
    }
}
