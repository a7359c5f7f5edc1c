import DependencyEngine
import FoundationEssentials
import Testing

@testable import EngineAgent

@Suite final class VariableTests {
    private let folder = FileManager.default.temporaryDirectory.appending(path: "\(UUID())").path

    init() throws { try FileManager.default.createDirectory(atPath: self.folder, withIntermediateDirectories: false) }

    deinit { try? FileManager.default.removeItem(atPath: self.folder) }

    /// Loads a program with the file `.env`, which does not exist if `file` is nil.
    private func load(_ file: String?, _ environment: String = "", after old: ProgramEntry? = nil) throws
        -> ProgramEntry
    {
        try? FileManager.default.removeItem(atPath: "\(self.folder)/.env")
        try file?.write(toFile: "\(self.folder)/.env", atomically: false, encoding: .utf8)
        let text = "a:\n  command: x\n  env-file: .env\n  environment: {\(environment)}"
        var entry = try ProgramFiles.read(Array(text.utf8), path: "stack", directory: self.folder)[0]
        var files: [String: EnvFile] = [:]
        try entry.loadVariables(after: old?.variables ?? [:], files: &files)
        return entry
    }

    @Test(
        "a file's values arrive unchanged",
        arguments: [
            ("A=Corner Shop", "Corner Shop"), ("A=h/db?a=b&c=5", "h/db?a=b&c=5"), ("A=ab$cd", "ab$cd"),
            ("A=a#b #c", "a#b"),
            ("\u{FEFF}export A = 'x\r\ny'\r\n", "x\ny"), (#"A="a\n\"\\\q""#, "a\n\"\\\\q"),
            ("B=1\nA=${B}${NO_SUCH:-2}", "12"),
            ("A=$${B} $$ $B", "${B} $$ $B"), ("A=$(id) `id`", "$(id) `id`"), ("A=${B/x/y}${:-}", "${B/x/y}${:-}"),
            (#"B=1\#nA="ab\$cd \${B} \$${B} ${C:-\$}""#, "ab$cd ${B} $1 $"),
            (#"A='p4${w0}\\rd$${'"#, #"p4${w0}\\rd$${"#),
            ("A=a\nA", "a"), (#"A=C:\dir\"#, #"C:\dir\"#), (#"A=${B:-{"a": {}}}"#, #"{"a": {}}"#),
        ]
    )
    func values(file: String, expected: String) throws {
        #expect(try self.load(file).variablesForStart()["A"] == expected)
    }

    /// The examples of "`.env` file syntax" and "Interpolation" in the manual of Docker Compose.
    @Test(
        "a file follows the rules that Compose documents",
        arguments: [
            ("# a comment\n\nVAR=VAL", "VAL"), (#"VAR="VAL""#, "VAL"), ("VAR='VAL'", "VAL"), ("VAR: VAL", "VAL"),
            ("VAR = VAL  ", "VAL"), ("VAR=VAL # comment", "VAL"), ("VAR=VAL# not a comment", "VAL# not a comment"),
            (#"VAR="VAL # not a comment""#, "VAL # not a comment"), (#"VAR="VAL" # comment"#, "VAL"),
            ("VAR='$SET'", "$SET"), ("VAR='${SET}'", "${SET}"), (#"VAR='Let\'s go!'"#, "Let's go!"),
            (#"VAR="{\"hello\": \"json\"}""#, #"{"hello": "json"}"#),
            (#"VAR="some\tvalue\r\n\\""#, "some\tvalue\r\n\\"),
            (#"VAR='some\tvalue'"#, #"some\tvalue"#), (#"VAR=some\tvalue"#, #"some\tvalue"#),
            ("VAR='SOME\nVALUE'", "SOME\nVALUE"), (#"VAR="${SET}""#, "v"), ("VAR=${UNSET}", ""),
            ("VAR=${SET:-d},${EMPTY:-d},${UNSET:-d}", "v,d,d"), ("VAR=${SET-d},${EMPTY-d},${UNSET-d}", "v,,d"),
            ("VAR=${SET:+r},${EMPTY:+r},${UNSET:+r}", "r,,"), ("VAR=${SET+r},${EMPTY+r},${UNSET+r}", "r,r,"),
            ("VAR=${SET:?e},${SET?e},${EMPTY?e}", "v,v,"), ("VAR=${EMPTY:?e}", nil), ("VAR=${UNSET?e}", nil),
            ("VAR=${UNSET:-${SET}},${UNSET:-${EMPTY:-d}},${SET:-${UNSET?e}}", "v,d,v"),
        ] as [(String, String?)]
    )
    func compose(line: String, expected: String?) throws {
        #expect((try? self.load("SET=v\nEMPTY=\n\(line)").variablesForStart())?["VAR"] == expected)
    }

    @Test("references may be nested 32 deep", arguments: [32, 33])
    func nesting(depth: Int) throws {
        let text = String(repeating: "${B:-", count: depth) + "x" + String(repeating: "}", count: depth)
        #expect(try self.load("A=\(text)").variablesForStart()["A"] == (depth == 32 ? "x" : "${B:-x}"))
    }

    @Test("environment wins over the files, and can use them, itself and the agent's variables")
    func layers() throws {
        let environment = "A: '${A}+${Z}', Z: '${B}${EMPTY:-x}', PATH: 'bin:${PATH}', C: '$${B} $B'"
        let path = try #require(ProcessInfo.processInfo.environment["PATH"])
        let expected = ["A": "1+2x", "B": "2", "Z": "2x", "EMPTY": "", "PATH": "bin:\(path)", "C": "${B} $B"]
        #expect(try self.load("A=1\nB=2\nEMPTY=", environment).variablesForStart() == expected)
    }

    @Test(
        "an error names the line, and shows no value",
        arguments: [
            ("A=1\n\nB='swordfish", "", ".env:3: a quote"), ("A='x\ny'\n-b swordfish", "", ".env:3: write NAME=value"),
            ("A=-a \\\nB", "", ".env:1: a backslash"), ("A=${B:?swordfish}", "", ".env:1: a ${...?...} requires"),
            ("A=\"a\"swordfish", "", ".env:1: write"), ("A=1\nB=sword\0fish", "", ".env:2: this is not UTF-8"),
            ("A=swordfish\n" + String(repeating: "A=${A}${A}\n", count: 40), "", "exceed 128 KiB"),
            ("", "A: '${NO_SUCH}'", "stack:4: a: A uses ${NO_SUCH}"), ("", "A: '${B/swordfish}'", "write $${"),
            ("", "A: '${B}', B: '${A}'", "use each other"),
        ]
    )
    func errors(file: String, environment: String, expected: String) {
        let message = #expect(throws: ConfigurationError.self) { try self.load(file, environment) }?.description ?? ""
        #expect(message.contains(expected) && !message.contains("sword"), "\(message)")
    }

    @Test("a file may have 256 KiB, and its variables 128 KiB", arguments: [0, 1])
    func limits(excess: Int) {
        for file in [
            String(repeating: "#", count: 256 << 10 + excess),
            "A=" + String(repeating: "x", count: 128 << 10 - 1 + excess),
        ] {
            #expect(((try? self.load(file)) != nil) == (excess == 0))
        }
    }

    @Test("likely mistakes are warnings")
    func warnings() throws {
        let entry = try self.load("A= # later\nB=${NO_SUCH}\nC=${A%x}\na.b=1\nNO_SUCH", "URL: 'x:$PORT'")
        let expected = [
            ":1: the comment", ":2: a ${...} names no", ":3: a ${ begins no", ":4: a shell may drop",
            ":5: this line sets nothing", "URL does not expand",
        ]
        #expect(ProgramFiles.likelyMistakes(in: [entry]).elementsEqual(expected) { $0.contains($1) })
    }

    @Test("each start reads the files, and a reload compares them with the values of the latest start")
    func reloads() throws {
        let first = try self.load(nil)
        #expect(try first.unreadableFile?.hasPrefix("stack:3: ") == true && first.checkVariables().isEmpty)
        _ = try self.load("A=1")
        #expect(try first.variablesForStart() == ["A": "1"])
        #expect(try self.load("# moved", "A: 1", after: first).variables == first.variables)
        #expect(try self.load("A=2", after: first).variables != first.variables)
        #expect(try first.checkVariables().isEmpty && first.variables["a"]?.values == ["A": "1"])
        #expect(try first.variablesForStart() == ["A": "2"])
        #expect(try self.load("A=2", after: first).variables == first.variables)
        #expect(throws: (any Error).self) { try self.load(nil, after: first) }
        #expect(throws: (any Error).self) { try first.checkVariables() }
        #expect(throws: (any Error).self) { try first.variablesForStart() }
        #expect(try self.load("A=2", after: first).variables != first.variables, "a repair ends the delay")
    }

    @Test("a protected declaration cannot name a file that others may write")
    func protection() throws {
        var entry = try self.load("A=1")
        func reload(areProtected: Bool) throws {
            var files: [String: EnvFile] = [:]
            try entry.loadVariables(after: [:], areProtected: areProtected, files: &files)
        }
        for path in [self.folder, "\(self.folder)/.env"] {
            try FileManager.default.setAttributes([.posixPermissions: 0o700], ofItemAtPath: path)
        }
        try reload(areProtected: true)
        try FileManager.default.setAttributes([.posixPermissions: 0o666], ofItemAtPath: "\(self.folder)/.env")
        try reload(areProtected: false)
        #expect(throws: ConfigurationError.self) { try reload(areProtected: true) }
    }

    @Test(
        "a variable in a list is a warning, unless a shell expands it",
        arguments: ["$PORT", "${PORT}", "echo $PORT"]
    )
    func lists(word: String) throws {
        let entries = try ProgramFiles.read(Array("a: {command: [sh, '\(word)']}".utf8), path: "stack", directory: "/")
        #expect(ProgramFiles.likelyMistakes(in: entries).count == (word.hasPrefix("$") ? 1 : 0))
    }
}
