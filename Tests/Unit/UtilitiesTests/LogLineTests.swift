import FoundationEssentials
import Logging
import Testing

@testable import HoldfastSystemd

@Suite struct LogLineTests {
    private let line = LogLine(
        time: Date(timeIntervalSince1970: 1.5),
        level: .warning,
        message: "raft\nstopped",
        label: "holdfastd",
        file: "A/B.swift",
        line: 7,
        function: "run()",
        metadata: ["attempt": "3", "lease-key": "a/b"]
    )

    @Test("metadata becomes fields of the journal")
    func fields() {
        let fields = self.line.journalFields(identifier: "holdfastd")
        #expect(fields.contains("PRIORITY=4"))
        #expect(fields.contains("ATTEMPT=3"))
        #expect(fields.contains("LEASE_KEY=a/b"))
        #expect(fields.contains("MESSAGE=raft\nstopped"))
    }

    @Test("a carriage return before a line feed does not begin a new line on a terminal")
    func carriageReturn() {
        let line = LogLine(
            time: Date(timeIntervalSince1970: 0),
            level: .info,
            message: "a\r\nb",
            label: "holdfastd",
            file: "",
            line: 0,
            function: "",
            metadata: [:]
        )
        #expect(line.text().utf8.count { $0 == UInt8(ascii: "\n") } == 1)
    }

    @Test("a line for a terminal has the time and no line feeds")
    func text() {
        let expected = "1970-01-01T00:00:01.500Z warning holdfastd: raft\\nstopped attempt=3 lease-key=a/b\n"
        #expect(self.line.text() == expected)
    }

    @Test(
        "invalid characters of a key are replaced, and reserved keys are omitted",
        arguments: [("_private", "PRIVATE"), ("9lives", "LIVES"), ("größe", "GR____E"), ("message", nil), ("123", nil)]
    )
    func names(key: String, expected: String?) {
        #expect(journalFieldName(key) == expected)
    }

    @Test("the name of a field has at most 64 characters")
    func longName() {
        #expect(journalFieldName(String(repeating: "a", count: 10_000))?.count == 64)
    }

    @Test("the journal is used only if standard error is connected to it")
    func detection() {
        #expect(LogSink.detect(environment: [:]) == .standardError)
        #expect(LogSink.detect(environment: ["JOURNAL_STREAM": "0:0"]) == .standardError)
    }

    @Test(
        "control characters are escaped, and other characters stay",
        arguments: [
            ("a\u{1B}b", #"a\u{1B}b"#), ("\u{7F}", #"\u{7F}"#), ("\u{9F}", #"\u{009F}"#), ("\u{A0}é\t", "\u{A0}é\t"),
        ]
    )
    func controlCharacters(message: String, expected: String) {
        var line = self.line
        (line.message, line.metadata) = (message, [:])
        #expect(line.text().hasSuffix("holdfastd: \(expected)\n"))
    }
}
