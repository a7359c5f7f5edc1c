import HoldfastLeases
import Testing

@Suite struct PipelineTests {
    private let read = Submission(operation: nil, deadline: .zero) { _ in }

    @Test("the leader does not wait for earlier entries, but leaves more time between them the more are in flight")
    func spacing() {
        var (pipeline, times) = (Pipeline(), [Duration]())
        while let time = pipeline.nextProposal(queued: 1, limit: 100) {
            times.append(time)
            pipeline.add([self.read], tag: UInt64(times.count), now: time)
        }
        #expect(times.count == 16 && Array(times.prefix(3)) == [.zero, .milliseconds(4), .milliseconds(12)])
        #expect(pipeline.remove(1)?.submissions.count == 1)
        #expect(pipeline.nextProposal(queued: 1, limit: 100) != nil)
    }

    @Test("a backlog stays in the queue while two entries are in flight")
    func backlog() {
        var pipeline = Pipeline()
        #expect(pipeline.nextProposal(queued: 1_000, limit: 10) == .zero)
        pipeline.add([self.read], tag: 1, now: .zero)
        #expect(pipeline.nextProposal(queued: 1_000, limit: 10) != nil)
        pipeline.add([self.read], tag: 2, now: .zero)
        #expect(pipeline.nextProposal(queued: 8, limit: 10) != nil)
        #expect(pipeline.nextProposal(queued: 9, limit: 10) == nil)
    }
}
