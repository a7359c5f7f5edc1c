import Foundation
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@Suite struct QuotingTests {
    @Test("a shell reads a quoted text back unchanged, and a terminal shows it", arguments: ["/bin/sh", "/bin/bash"])
    func shell(path: String) async throws {
        let texts =
            (1...0xA0).compactMap(Unicode.Scalar.init).flatMap { ["\($0)", "a\($0)7", "\($0)\u{301}"] }
            + ["", "$HOME", "$(id)", "{a,b}", "it's", "a\r\n", "\u{1B}[2J"]
        let words = texts.map(\.quotedForShell).joined(separator: " ")
        #expect(words.escapedForTerminal == words)
        let result = try await run(URL(filePath: path), ["-c", #"printf '%s\0' "# + words])
        #expect(Array(result.output.utf8) == texts.flatMap { $0.utf8 + [0] }, "\(result.errors)")
    }

    @Test("an ordinary path gets no quotes")
    func plain() { #expect("/var/lib/my-app_1/client.json".quotedForShell == "/var/lib/my-app_1/client.json") }

    @Test("a terminal gets no control characters except line feeds and tabs")
    func terminal() { #expect("a\u{1B}[2J\r\n\té".escapedForTerminal == #"a\u{1B}[2J\r"# + "\n\té") }
}
