import HoldfastResources
import Leases
import Testing

@Suite struct RepliesTests {
    @Test("consecutive outcomes for one receiver are delivered together, and only once")
    func groups() {
        let (one, other) = (RecordingReceiver(), RecordingReceiver())
        var groups = ReplyBatcher()
        for (receiver, slot) in [(one, 0), (one, 1), (other, 0), (one, 2), (one, 3)] {
            groups.reply(.applied(nil, index: 1), to: ReplyAddress(receiver, index: slot))
        }
        groups.flush()
        groups.flush()
        #expect(one.slots == [[0, 1], [2, 3]])
        #expect(other.slots == [[0]])
    }

    @Test("a combined address passes the outcome to all receivers, and is cancelled only if all of them are")
    func shared() {
        let (one, other) = (RecordingReceiver(isCancelled: true), RecordingReceiver())
        let address = ReplyAddress([ReplyAddress(one, index: 4), ReplyAddress(other, index: 5)])
        #expect(!address.isCancelled)
        #expect(ReplyAddress([ReplyAddress(one, index: 4)]).isCancelled)
        Submission(operation: nil, deadline: .zero, address: address).reply(.rejected(Rejection(.tryAgain)))
        #expect(one.slots == [[4]] && other.slots == [[5]])
    }

    @Test("a reply closure is called once, and its address is cancelled together with the caller")
    func closure() {
        let outcomes = Outcomes()
        let caller = CancellationToken()
        let submission = Submission(operation: nil, deadline: .zero, cancellation: caller) { outcomes.append($0) }
        #expect(!submission.address.isCancelled)
        submission.reply(.applied(nil, index: 3))
        caller.cancel()
        #expect(submission.address.isCancelled)
        #expect(outcomes.all == [.applied(nil, index: 3)])
    }
}
