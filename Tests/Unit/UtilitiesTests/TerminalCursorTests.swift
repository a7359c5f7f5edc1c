import HoldfastUtilities
import Testing

@testable import HoldfastExternalPrograms

@Suite struct TerminalCursorTests {
    @Test("a program continues or redraws its unfinished line, unless another one has written in between")
    func screen() {
        var cursor = TerminalCursor(canRedraw: true, lineEnd: [UInt8(ascii: "\n")])
        let writes = [
            ("a", ".."), ("a", "..."), ("a", "50%"), ("b", "hello\n"), ("a", "50%"), ("a", "50% done\n"),
            ("b", "bye\n"),
        ]
        let screen = writes.flatMap { name, text in
            let source = OutputSource(worker: name, process: 1, stream: .output, isRaw: false)
            return cursor.bytes(toShow: .init(bytes: Array("\(name)|\(text)".utf8), source: source, prefixLength: 2))
        }
        #expect(String(decoding: screen, as: UTF8.self) == "a|...\r\u{1B}[Ka|50%\nb|hello\na|50% done\nb|bye\n")
    }
}
