import HoldfastUtilities
import Testing

@testable import HoldfastController

@Suite struct TopicsTests {
    /// Collects the messages that one subscriber receives, each with the id of its publisher.
    private final class Received: Sendable {
        private let texts = Locked<[String]>([])

        var all: [String] { self.texts.withLock { $0 } }

        func receive(_ messages: [[UInt8]], _ publisher: UInt64) {
            let texts = messages.map { "\(publisher): \(String(decoding: $0, as: UTF8.self))" }
            self.texts.withLock { $0 += texts }
        }
    }

    @Test("a message reaches every subscriber of its topic, on this controller and on others")
    func publish() throws {
        let second = Topics(local: 2) { _, _ in true }
        let first = Topics(local: 1) { message, target in
            if target != 3 { try? second.receive([message], from: 1) }
            return true
        }
        let (here, there, other) = (Received(), Received(), Received())
        _ = first.subscribe(to: "words", here.receive)
        let subscription = second.subscribe(to: "words", there.receive)
        _ = second.subscribe(to: "words", there.receive)
        _ = second.subscribe(to: "other", other.receive)
        first.publish(Array("all".utf8), on: "words")
        first.publish(Array("third".utf8), on: "words", to: 3)
        first.publish(Array("here".utf8), on: "words", to: 1)
        #expect(here.all == ["1: all", "1: here"])
        #expect(there.all == ["1: all", "1: all"])
        second.unsubscribe(subscription)
        first.publish(Array("again".utf8), on: "words", to: 2)
        #expect(there.all == ["1: all", "1: all", "1: again"])
        #expect(other.all.isEmpty)
    }

    @Test("a message without a topic is rejected", arguments: [[], [5, 65], [1, 255]] as [[UInt8]])
    func malformed(_ message: [UInt8]) {
        #expect(throws: TopicError.self) { try Topics(local: 1) { _, _ in true }.receive([message], from: 2) }
    }
}
