import DependencyEngine
import FoundationEssentials
import HoldfastTestSupport
import Testing

@testable import EngineAgent

@Suite struct StackFileTests {
    @discardableResult
    private func read(_ text: String) throws -> [ProgramDeclaration] {
        let entries = try ProgramFiles.read(Array(text.utf8), path: "stack", directory: "/")
        let set = ProgramSet(entries, hasCluster: false)
        for entry in entries { _ = try set.manifold(for: entry) }
        return entries.map(\.declaration)
    }

    @Test("the type of a key decides what a scalar means, and anchors supply defaults")
    func scalars() throws {
        let programs = try self.read(
            "x-all: &all {job: yes, stop-timeout: 5s}\na: {stop-timeout: 7s, <<: *all, command: [true, 1.10], environment: {A: no, B: 010}}\nb: 'true'"
        )
        #expect(programs.map(\.command) == [.words(["true", "1.10"]), .line("true")])
        #expect(
            programs[0].job && programs[0].stopTimeout == .seconds(7)
                && programs[0].environment == ["A": "no", "B": "010"]
        )
    }

    @Test("a program may be called schedule", arguments: ["php artisan schedule:work", "[./scheduler]", "7z b"])
    func programCalledSchedule(command: String) throws { #expect(try self.read("schedule: \(command)").count == 1) }

    @Test(
        "an error names the line and the remedy",
        arguments: [
            ("a: x\nb: echo a: b", "in quotes"), ("a: x\na: y", "rename one"), ("a: x\nb: *c", "define it"),
            ("a: x\n---\nb: y", "remove the line"),
            ("a:\n  comand: x", "such as command"), ("a:\n  job: 7\n  command: x", "true or false"),
            ("a: x\nb: ! grep x", "in quotes"),
            ("a:\n  hand-over: true\n  command: x", #"requires a "priority""#),
            ("a: {command: x, lease: l}\nb: {command: x, lease: l, after: a}", "remove the key"),
            ("b: {command: x, lease: l}\na: {command: x, lease: l, job: true}", "never run together"),
            ("a: {command: x, manual: true}\nb: {command: x, needs: a}", "both programs manual"),
            ("a:\n  depends_on: {b: {}}\n  command: x", #"use "needs""#), ("a:\n  restart: always", "job: true"),
            ("a:\n  schedule: */5 * * * *\n  command: x", "needs quotes"),
            ("a:\n  schedule: @daily\n  command: x", "needs quotes"),
            ("a:\n  schedule: 0 3 * *\n  command: x", "5 fields"), ("a:\n  schedule: [0, 3]\n  command: x", "one line"),
            ("a: {command: x}\nschedule: 0 3 * * *", "indent it"), ("a:\n  cron: x\n  command: x", #"use "schedule""#),
            ("a: {command: x, schedule: '@daily'}\nb: {command: x, after: a}", "has a schedule"),
            ("a:\n  slots: 2\n  lease: l\n  schedule: '@daily'\n  command: x", #"combined with "schedule""#),
            ("a:\n  manual: true\n  schedule: '@daily'\n  command: x", #"combined with "schedule""#),
            ("a: x\nservices: {web: {command: x}}", "at the top of the file"),
            ("a:\n  holder: app/$USER\n  lease: l\n  command: x", "only the variable $HOSTNAME"),
            ("a:\n  value: $HOSTNAMES\n  lease: l\n  command: x", "only the variable $HOSTNAME"),
            ("a:\n  environment: [A=b]\n  command: x", "as in {PORT: 8000}"),
            ("a:\n  value: x\n  command: x", #"needs "lease""#),
            ("a:\n  value: \(String(repeating: "x", count: 257))\n  lease: l\n  command: x", "at most 256 bytes"),
            ("a:\n  probe-interval: 499ms\n  command: x", "at least 500ms"),
            ("a: {command: x}\nlease: orders", "indent it"), ("a: x\nneeds: [a]", "indent it"),
            ("a: x\nenvironment: {A: b}", "indent it"), ("a: x\nlease_duration: 5s", "indent it"),
            ("a: x\nversion: \"0.5\"", "another tool"), ("a: x\nlog_level: info", "another tool"),
            ("a: x\nvolumes: {data: }", "another tool"), ("a: x\nenv_file: .env", "indent it"),
            ("a: x\ndebug: true", "in quotes"), ("a: x\nport: 80", "in quotes"), ("a: x\nb:", "must be a line"),
            ("x-a: &a False\nb: *a", "in quotes"), ("x-a: &a {command: 1.5}\nb: {<<: *a}", "in quotes"),
            ("a:\n  lease: false\n  command: x", "must be a name"), ("a:\n  lease: None\n  command: x", "a name"),
            ("a:\n  probe: off\n  command: x", "must be a command"), ("a: x\nb: [ls, ~]", "null and ~ in quotes"),
            ("a:\n  neds:\n  command: x", "such as needs"),
            ("a: x\nb: {command: worker --queues=a,b}", "comma in quotes"),
            ("a: x\nb: {command: worker --queues=mail,user}", "comma in quotes"),
            ("a: x\nb: {command: x, environment: {HOSTS: a,b}}", "comma in quotes"),
            ("a:\n\u{A0}\u{A0}command: x", "no-break space (U+00A0)"), ("a: x\nb:\u{A0}y\nc: z", "no-break space"),
            ("# ours\nb:\u{A0}y", "no-break space"), ("a:\n  lease: l\u{200B}\n  command: x", "U+200B"),
            ("a: x\n\u{FEFF}b: y", "U+FEFF"), ("a:\n  command:\u{A0} x\n  job: true", "no-break space"),
            ("a:\n  environment:\n    lease: l\n  command: x", "on every host"),
            ("a:\n  numprocs: 2", #""copies""#), ("a:\n  copies: 2\n  lease: l\n  command: x", #""slots""#),
            ("a:\n  copies: 257\n  command: x", "from 1 to 256"), ("a:\n  stdout_logfile: f", "'logs'"),
            ("a:\n  is_daemon: true", "foreground"), ("a:\n  override: replace", "only once"),
        ]
    )
    func errors(text: String, remedy: String) {
        let message = #expect(throws: ConfigurationError.self) { try self.read(text) }?.description ?? ""
        #expect(message.hasPrefix("stack:2: ") && message.contains(remedy), "\(message)")
    }

    @Test("quotes make any word a text, and the long form allows any name")
    func quotedWords() throws {
        let programs = try self.read(
            "lease: {command: 'true', lease: 'null', probe: '1', environment: {A: '~', B: ''}}\nbuild: make\nflood: yes"
        )
        #expect(programs.map(\.command) == [.line("true"), .line("make"), .line("yes")])
        #expect(programs[0].lease == "null" && programs[0].environment == ["A": "~", "B": ""])
    }

    @Test("null cancels a value that a merge supplies")
    func nullAndMerge() throws {
        let text = "x-a: &a {command: x, lease: l}\nb: {<<: *a, lease: null}\nc: {lease: ~, <<: *a}\nd: {<<: *a}"
        #expect(try self.read(text).map(\.lease) == [nil, nil, "l"])
    }

    private func warnings(_ text: String) throws -> [String] {
        let entries = try ProgramFiles.read(Array(text.utf8), path: "stack", directory: "/")
        return ProgramFiles.likelyMistakes(in: entries) + ProgramSet(entries, hasCluster: true).missingParts
    }

    @Test(
        "a warning names the line and the cause",
        arguments: [
            ("a:\n  command: echo \"issue #12\"", "open quote"),
            ("a:\n  probe: echo it's\n  command: sh", "open quote"),
            ("a:\n  command: echo \"$(date) #1\"", "open quote"),
            ("a:\n  command: sh \\\n    --flag", "with |"), ("a:\n  command: >\n    sh\\\n    -x", "with |"),
            ("a: sh\nb: [sh, --queues=a,b]", "each comma"), ("a: sh\nb: sh -c\u{A0}x", "no-break space"),
            ("a:\n  {command: sh, environment: {COLOUR: #fff\n  }}", "does not set COLOUR"),
            ("a:\n  lease: #orders\n  command: sh", "has no value"),
            ("a: sh\nb: {command: sh, environment: {user: root}}", "if you mean the key"),
            ("a: sh\nb: {command: sh, user: no-such-user}", "there is no user no-such-user"),
        ]
    )
    func warning(text: String, cause: String) throws {
        let warnings = try self.warnings(text)
        #expect(warnings.count == 1 && warnings[0].hasPrefix("stack:2: ") && warnings[0].contains(cause), "\(warnings)")
    }

    @Test(
        "correct uses of quotes and backslashes cause no warning",
        arguments: [
            "|\n  sh \\\n    --flag", "|\n  sh # it's fine\n  sh", "|\n  cat <<END\n  it's\n  END",
            #"echo "it's" 'a "b' \" my\ file"#, #"cut -d \  -f 1"#, #"echo "$(echo "it's")" $# ${#A}"#,
            "echo 'a\u{A0}b'", "[sh,-c,x]", "[sh, 'a,b']", "{command: sh, user: root}", "{command: sh, user: 54321}",
        ]
    )
    func noWarning(value: String) throws { #expect(try self.warnings("a: \(value)") == []) }

    @Test(
        "a host finds its priority with or without its domain, in any case, but never by a guess",
        arguments: [
            ("{web1.example.com: 10}", "web1", 10), ("{WEB1: 10}", "web1.example.com", 10), ("{web10: 10}", "web1", 0),
            ("{web1: 1, Web1.a: 2, web1.b: 3}", "web1.A", 2), ("{web1: 1, web1.a: 2}", "web1", 1),
            ("{web1.a: 2, web1.b: 3}", "web1", nil), ("{web1.a: 2}", "web1.b", nil),
        ] as [(String, String, Int?)]
    )
    func priority(value: String, host: String, expected: Int?) throws {
        #expect(try self.read("a: {command: x, lease: l, priority: \(value)}")[0].priority.onHost(host) == expected)
    }

    private static let leased = "a: {command: x, lease: l}\nm: {command: x, job: true, needs: a}\n"

    @Test(
        "a stack whose leases need not end up on one host is refused with a remedy",
        arguments: [
            ("b: {command: x, lease: l}", #"list a in "needs", or use another lease"#),
            ("b: {command: x, after: a}", #"list a in "needs" instead"#),
            ("b: {command: x, after: m}", #"list m in "needs" instead"#),
            ("b: {command: x, after: a, lease: other}", #"list a in "needs" instead"#),
            ("c: {command: x, needs: [a, b]}\nb: {command: x, lease: other}", #"list a in the "needs" of b"#),
            ("c: {command: x, needs: [m, b]}\nb: {command: x, lease: other}", #"list a in the "needs" of b"#),
            (
                "d: {command: x, needs: [b, c]}\nb: {command: x, lease: b, needs: a}\nc: {command: x, lease: c, needs: a}",
                #"list b in the "needs" of c"#
            ),
        ]
    )
    func separateLeases(text: String, remedy: String) {
        let message = #expect(throws: ConfigurationError.self) { try self.read(Self.leased + text) }?.description ?? ""
        #expect(message.hasPrefix("stack:3: ") && message.contains(remedy), "\(message)")
    }

    @Test(
        "leases on one chain, leases of jobs, and shared leases of manual programs or slots are accepted",
        arguments: [
            "b: {command: x, lease: other}", "b: {command: x, lease: b, needs: m}\nc: {command: x, needs: [a, b]}",
            "b: {command: x, needs: a, after: m}", "b: {command: x, lease: l, manual: true}",
            "b: {command: x, lease: b, job: true}\nc: {command: x, lease: b, needs: b}",
            "b: {command: x, lease: s, slots: 2}\nc: {command: x, lease: s, slots: 2}",
            "b: {command: x, lease: b, job: true}\nc: {command: x, needs: [a, b]}\nd: {command: x, after: b}",
        ]
    )
    func compatibleLeases(text: String) throws { try self.read(Self.leased + text) }

    @Test("$HOSTNAME is the host's name in the holder and the value, which may have 256 bytes")
    func hostName() throws {
        let program = try self.read("p: {command: x, lease: l, holder: app/$HOSTNAME, value: '${HOSTNAME}:80'}")[0]
        let name = ProcessInfo.processInfo.hostName
        #expect(program.holder?.onThisHost == "app/\(name)" && program.value?.onThisHost == "\(name):80")
        try self.read("p: {command: x, lease: l, value: \(String(repeating: "x", count: 256))}")
    }

    @Test("the priority of another host makes no difference on this one")
    func otherHost() throws {
        let programs = try (1...2).flatMap {
            try self.read("p: {command: x, lease: l, priority: {other.invalid: \($0)}}")
        }
        #expect(programs[0].behaviour == programs[1].behaviour)
    }

    @Test("the guide lists each key, and a default that it shows as code is the decoder's")
    func guide() throws {
        let text = try Project.text("docs/agents/holdfast-agent.md")
        let rows = text.split(separator: "## The keys")[1].matches(of: /\n\| `([a-z-]+)` \| ?(?:`([^`]+)`)?/)
        #expect(rows.map { String($0.1) }.sorted() == ProgramDeclaration.CodingKeys.allCases.map(\.rawValue).sorted())
        for row in rows {
            guard let value = row.2 else { continue }
            let programs = try ["", ", \(row.1): \(value)"].flatMap { try self.read("a: {command: x, lease: l\($0)}") }
            #expect(programs[0].behaviour == programs[1].behaviour, "\(row.1)")
        }
    }

    @Test("the depth, the expansion of aliases and the number of programs are limited", arguments: [0, 1])
    func limits(excess: Int) {
        let depth = YAMLDocument.deepestLevel + excess
        let texts = [
            "x-a: " + String(repeating: "[", count: depth) + String(repeating: "]", count: depth),
            "x-a: [&a " + String(repeating: "x", count: 64 << 10) + String(repeating: ", *a", count: 30 + excess) + "]",
            (1...256 + excess).map { "p\($0): x\n" }.joined(),
        ]
        for text in texts { #expect(((try? self.read(text)) != nil) == (excess == 0)) }
    }
}
