import HoldfastResources
import Leases
import NIOConcurrencyHelpers
import NIOEmbedded
import Testing

@testable import APIServerManifold

@Suite struct ClaimCombinerTests {
    private let loop = NIOAsyncTestingEventLoop()
    private let started = NIOLockedValueBox<[LeaseCall]>([])
    private let answered = NIOLockedValueBox<[UInt64]>([])

    /// Returns a call with one claim. Its completion checks that it receives this claim, applied at the log index `number`.
    private func claim(_ number: UInt64, in namespace: String = "lease", timeout: Duration = .seconds(5)) -> LeaseCall {
        let key = LeaseKey(namespace: namespace, model: "model", name: "\(number)")
        let operation = LeaseOperation(
            id: OperationID(high: 1, low: number),
            notAfter: .zero,
            command: .claim(key, holder: Holder("a"), milliseconds: 30_000)
        )
        return LeaseCall(operations: [operation], timeout: timeout) { operations, outcomes in
            #expect(operations == [operation] && outcomes == [.applied(nil, index: number)])
            self.answered.withLockedValue { $0.append(number) }
        }
    }

    /// Performs each list of calls in one task of the event loop, and returns the operation ids of each call that was started.
    private func perform(_ reads: [LeaseCall]...) async throws -> [[UInt64]] {
        let combiner = ClaimCombiner(eventLoop: self.loop) { call in self.started.withLockedValue { $0.append(call) } }
        for calls in reads {
            try await self.loop.executeInContext {
                for call in calls where !combiner.add(call) { self.started.withLockedValue { $0.append(call) } }
            }
            await self.loop.run()
        }
        return self.started.withLockedValue { $0.map { $0.operations.map(\.id.low) } }
    }

    @Test("up to 15 claims that arrive together share a call, and each gets its own outcome")
    func combined() async throws {
        #expect(
            try await self.perform((0..<17).map { self.claim($0) }, [self.claim(17)]) == [
                Array(0..<15), [15, 16], [17],
            ]
        )
        for call in self.started.withLockedValue({ $0 }) {
            call.completion(call.operations, call.operations.map { .applied(nil, index: $0.id.low) })
        }
        #expect(self.answered.withLockedValue { $0 } == Array(0...17))
    }

    @Test("each claim keeps its time-out")
    func timeouts() async throws {
        #expect(
            try await self.perform([self.claim(0), self.claim(1), self.claim(2, timeout: .seconds(1))]) == [
                [0, 1], [2],
            ]
        )
        #expect(self.started.withLockedValue { $0.map(\.timeout) } == [.seconds(5), .seconds(1)])
    }

    @Test("critical claims and calls with several operations start separately, and after earlier claims")
    func others() async throws {
        var pair = self.claim(2)
        pair.operations += self.claim(3).operations
        let critical = self.claim(1, in: LeaseNamespace.singularController)
        #expect(try await self.perform([self.claim(0), critical, pair]) == [[0], [1], [2, 3]])
    }
}
