import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Testing

@Suite struct RepliesTests {
    @Test("each receiver gets all its outcomes together")
    func groups() {
        let received = Locked<[[Int]]>([])
        let receivers = (0..<2).map { _ in
            ReplyReceiver { outcomes in received.withLock { $0.append(outcomes.map(\.index)) } }
        }
        var groups = ReplyBatcher()
        for index in 0..<5 {
            groups.reply(.applied(nil, index: 1), to: ReplyAddress(receivers[index % 2], index: index))
        }
        groups.flush()
        #expect(received.withLock { $0 } == [[0, 2, 4], [1, 3]])
    }
}
