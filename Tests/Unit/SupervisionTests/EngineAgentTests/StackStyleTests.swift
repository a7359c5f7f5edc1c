import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import EngineAgent

/// Writes random stacks in the styles of different people, editors and generators.
@Suite struct StackStyleTests {
    private enum Value {
        case text(String)
        /// A number or a Boolean.
        case word(String)
        case list([Value])
        case mapping([(key: String, value: Value)])
        case null

        /// JSON, which is the form of YAML that leaves the least room for mistakes.
        var clean: String {
            switch self {
            case .text(let text): text.debugDescription.replacing(#"\'"#, with: "'")
            case .word(let word): word
            case .list(let elements): "[\(elements.map(\.clean).joined(separator: ", "))]"
            case .mapping(let members): "{\(members.map { "\"\($0)\": \($1.clean)" }.joined(separator: ", "))}"
            case .null: "null"
            }
        }
    }

    private struct Author {
        var random: SeededGenerator

        private static let texts = [
            "./server --port 80", "worker --queues=a,b", "echo \"issue #12\"", "echo \"it's: here\"", "null", "~",
            "true", "010", "café", #"tr '\n' x"#, "[ -e x ] && {y}",
        ]

        private mutating func pick<Element>(_ choices: [Element]) -> Element {
            choices[Int.random(in: choices.indices, using: &self.random)]
        }
        private mutating func oneIn(_ count: Int) -> Bool { Int.random(in: 0..<count, using: &self.random) == 0 }
        private mutating func text() -> Value { .text(self.pick(Self.texts)) }

        mutating func stack() -> [(key: String, value: Value)] {
            (0..<self.pick([1, 2, 5])).map { index in
                let command = self.oneIn(3) ? Value.list([.text("run"), self.text()]) : self.text()
                let choices: [(key: String, value: Value)] = [
                    ("needs", .list((0..<index).map { .text("p\($0)") })), ("essential", .word("true")),
                    ("environment", .mapping([("A", self.text()), ("B", .word("1.10"))])), ("probe", self.text()),
                    ("directory", .text("/srv/my shop")), ("user", .text("www-data")), ("stop-timeout", .text("5s")),
                    ("log-lines-per-second", .word("50")),
                ]
                var keys = [(key: "command", value: command)] + choices.filter { _ in self.oneIn(3) }
                if self.oneIn(3) {
                    keys += [("lease", self.text()), ("priority", .mapping([("web1", .word("10"))]))]
                }
                return ("p\(index)", .mapping(keys))
            }
        }

        /// Returns the stack as a file, with all the changes that must not affect its meaning.
        mutating func write(_ stack: [(key: String, value: Value)]) -> String {
            var (anchors, programs) = ("", "")
            for (name, program) in stack {
                guard case .mapping(var keys) = program else { continue }
                if keys.count == 1, self.oneIn(2) {
                    programs += self.block([(name, keys[0].value)], indent: "")
                    continue
                }
                keys = keys.map { ($0.key, self.withEmptyParts($0.value, of: $0.key)) }
                // An empty schedule gets a warning, because the program then runs all the time.
                let optional = ProgramDeclaration.CodingKeys.allCases.filter { $0 != .schedule }
                let unused = optional.map(\.rawValue).filter { key in
                    !keys.contains { $0.key == key } && self.oneIn(8)
                }
                keys = (keys + unused.map { (key: $0, value: Value.null) }).shuffled(using: &self.random)
                if self.oneIn(4) {
                    anchors += "x-\(name): &\(name) \(self.flow(.mapping([keys.removeLast()])))\n"
                    keys.append(("<<", .word("*\(name)")))
                }
                programs += self.block([(name, .mapping(keys))], indent: "")
            }
            let start = self.pick(["", "\u{FEFF}"]) + self.pick(["", "---\n", "# Our stack\n\n", "%YAML 1.1\n---\n"])
            let text = start + anchors + programs.dropLast() + self.pick(["", "\n", "\n\n\n", "\n...\n"])
            return self.oneIn(2) ? text.replacing("\n", with: "\r\n") : text
        }

        private mutating func withEmptyParts(_ value: Value, of key: String) -> Value {
            guard self.oneIn(2) else { return value }
            if case .mapping(let members) = value { return .mapping(members + [("UNSET", .null)]) }
            if case .list(let elements) = value, key == "needs" { return .list(elements + [.null]) }
            return value
        }

        private mutating func block(_ members: [(key: String, value: Value)], indent: String) -> String {
            let inner = indent + self.pick([" ", "  ", "    "])
            return members.map { key, value in
                let head = self.pick(["", "", "\n", "\(inner)# lease: old\n"]) + indent + key + ":"
                let end = self.pick(["\n", "\n", "  \n", " # it's a comment: really\n"])
                switch value {
                case .mapping(let members) where !self.oneIn(3):
                    return head + end + self.block(members, indent: inner)
                case .list(let elements) where !self.oneIn(3):
                    let dash = self.pick([indent, inner]) + "- "
                    return head + end + elements.map { dash + self.scalar($0, isInFlow: false) + "\n" }.joined()
                case .mapping, .list: return head + " " + self.flow(value) + end
                case .text(let text) where self.oneIn(4):
                    // A comment that is indented as far as the text would be part of it. The next program's comment can
                    // have up to four spaces.
                    return head + " " + self.pick(["|-", ">-"]) + end + inner + "    " + text + "\n"
                default: return head + " " + self.scalar(value, isInFlow: false) + end
                }
            }.joined()
        }

        private mutating func flow(_ value: Value) -> String {
            switch value {
            case .list(let elements):
                let parts = elements.map { if case .null = $0 { "~" } else { self.flow($0) } }
                return "[\(parts.joined(separator: ", "))]"
            case .mapping(let members):
                let parts = members.map { "\($0): \(self.flow($1))" }
                return "{\(parts.joined(separator: ", "))\(self.pick(["", " ", ", "]))}"
            default: return self.scalar(value, isInFlow: true)
            }
        }

        private mutating func scalar(_ value: Value, isInFlow: Bool) -> String {
            if case .null = value { return self.pick(["", "", "~", "null", "NULL"]) }
            guard case .text(let text) = value else { return value.clean }
            let needsQuotes =
                ["null", "~", "true", "010"].contains(text) || text.contains(where: "#:[".contains)
                || isInFlow && text.contains(",")
            return self.pick(
                [value.clean, "'\(text.replacing("'", with: "''"))'"] + (needsQuotes ? [] : [text, text])
            )
        }
    }

    private func read(_ text: String) throws -> [ProgramEntry] {
        try ProgramFiles.read(Array(text.utf8), path: "stack", directory: "/")
    }

    @Test("a stack has the same programs in every style, and gets no warning")
    func styles() async throws {
        try await eachSeed(count: 300, onceFailed: [3_229_273_551_775_926_943]) { seed in
            var author = Author(random: SeededGenerator(seed: seed))
            let stack = author.stack()
            let text = author.write(stack)
            let comment: Comment = "seed \(seed):\n\(text)"
            let clean = try self.read(Value.mapping(stack).clean)
            let styled = try #require(try? self.read(text), comment)
            try #require(styled.map(\.name) == stack.map(\.key), comment)
            try #require(styled.map(\.declaration) == clean.map(\.declaration), comment)
            try #require(ProgramFiles.likelyMistakes(in: styled) == [], comment)
        }
    }
}
