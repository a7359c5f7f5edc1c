import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import ProcessWorkers

@Suite(.timeLimit(.minutes(5))) struct UnfinishedLineTests {
    private let shown = Locked<[String]>([])

    private func makeLine() -> UnfinishedLine {
        UnfinishedLine { [shown] bytes in shown.withLock { $0.append(String(decoding: bytes, as: UTF8.self)) } }
    }

    private func wait(forUpdates count: Int) async throws {
        try await eventually { self.shown.withLock { $0.count } == count }
    }

    @Test("a line shows no part of a secret or a character that arrives in two pieces")
    func pieces() async throws {
        KnownSecrets.add("walrus-tango")
        let line = self.makeLine()
        line.append("key: walrus-t".utf8)
        try await self.wait(forUpdates: 1)
        line.append("ango é".utf8.dropLast())
        try await self.wait(forUpdates: 2)
        _ = line.take()
        #expect(self.shown.withLock { $0 } == ["key: ", "key: <secret> ", ""])
    }

    @Test("a long line is not split inside a secret, even if two of them overlap")
    func split() {
        KnownSecrets.add("narwhal-samba\nsamba-rumba")
        let line = UnfinishedLine()
        line.append("keys: narwhal-samba-ru".utf8)
        #expect(line.split() == Array("keys: ".utf8) && line.take() == Array("narwhal-samba-ru".utf8))
    }

    @Test("only the first 4,096 bytes are shown")
    func longest() async throws {
        let line = self.makeLine()
        line.append(String(repeating: "=", count: 4_097).utf8)
        try await self.wait(forUpdates: 1)
        #expect(self.shown.withLock { $0[0].count } == 4_096)
    }
}
