/// The lines of a file of variables, such as `.env`. The syntax is that of python-dotenv 1.2.
struct EnvFile {
    struct Assignment {
        let line: Int
        let name: String
        /// The value without quotes and escapes, before variables are expanded. Nil if the line has no `=`.
        let value: String?
    }

    /// An error or a warning. It never quotes the file, because any part of a line can be a secret.
    struct Problem: Error {
        let line: Int
        let text: String
    }

    private static let escapes: [Unicode.Scalar: Unicode.Scalar] = [
        "a": "\u{7}", "b": "\u{8}", "f": "\u{C}", "n": "\n", "r": "\r", "t": "\t", "v": "\u{B}", "\"": "\"",
    ]

    private(set) var assignments: [Assignment] = []
    private(set) var warnings: [Problem] = []
    private var rest: ArraySlice<Unicode.Scalar> = []
    private var line = 1

    init(_ bytes: [UInt8]) throws(Problem) {
        let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        if let index = lines.firstIndex(where: { $0.contains(0) || String(validating: $0, as: UTF8.self) == nil }) {
            throw Problem(line: index + 1, text: "this is not UTF-8 text: save the file as UTF-8")
        }
        var previous: Unicode.Scalar?
        for scalar in String(decoding: bytes, as: UTF8.self).unicodeScalars.trimmingPrefix(["\u{FEFF}"]) {
            if previous != "\r" || scalar != "\n" { self.rest.append(scalar == "\r" ? "\n" : scalar) }
            previous = scalar
        }
        while true {
            self.take { $0.isSpace }
            guard !self.rest.isEmpty else { return }
            try self.readLine()
        }
    }

    private mutating func readLine() throws(Problem) {
        let line = self.line
        if self.rest.starts(with: "export".unicodeScalars), self.rest.dropFirst(6).first?.isBlank == true {
            self.take { !$0.isBlank }
            self.take { $0.isBlank }
        }
        if self.rest.first != "#" {
            let name =
                self.rest.first == "'"
                ? try self.readQuoted() : String(self.take { !$0.isSpace && $0 != "=" && $0 != "#" })
            guard !name.isEmpty, !name.contains("=") else { throw Problem(line: line, text: "write NAME=value") }
            self.take { $0.isBlank }
            self.assignments.append(
                Assignment(line: line, name: name, value: self.rest.first == "=" ? try self.readValue() : nil)
            )
            self.take { $0.isBlank }
        }
        if self.rest.first == "#" { self.take { $0 != "\n" } }
        guard self.rest.first ?? "\n" == "\n" else {
            throw Problem(
                line: line,
                text:
                    "write NAME=value, with nothing after a closing quote. Inside quotes, write a quote as \\\" or \\'"
            )
        }
    }

    private mutating func readValue() throws(Problem) -> String {
        self.rest.removeFirst()
        let hasSpace = !self.take { $0.isBlank }.isEmpty
        if self.rest.first == "'" || self.rest.first == "\"" { return try self.readQuoted() }
        if hasSpace, self.rest.first == "#" {
            self.warnings.append(Problem(line: self.line, text: "the comment becomes the value: write '' before it"))
        }
        var value = self.take { $0 != "\n" }
        if let comment = value.indices.dropFirst().first(where: { value[$0] == "#" && value[$0 - 1].isSpace }) {
            value = value[..<comment]
        }
        while value.last?.isSpace == true { value.removeLast() }
        return String(value)
    }

    /// A text ends at the first quote that has no backslash before it, or else at the last quote of the file.
    private mutating func readQuoted() throws(Problem) -> String {
        let quote = self.rest.removeFirst()
        let rest = self.rest
        let plain = rest.indices.first { rest[$0] == quote && ($0 == rest.startIndex || rest[$0 - 1] != "\\") }
        guard let end = plain ?? rest.lastIndex(of: quote) else {
            throw Problem(line: self.line, text: "a quote (\(quote)) is not closed: add the closing one")
        }
        var (text, value) = (rest[..<end], "")
        self.line += text.count { $0 == "\n" }
        self.rest = rest[(end + 1)...]
        while var scalar = text.popFirst() {
            if scalar == "\\", let next = text.first,
                let escaped = next == "\\" || next == "'" ? next : quote == "\"" ? Self.escapes[next] : nil
            {
                scalar = escaped
                text.removeFirst()
            }
            value.unicodeScalars.append(scalar)
        }
        return value
    }

    @discardableResult
    private mutating func take(while isIncluded: (Unicode.Scalar) -> Bool) -> ArraySlice<Unicode.Scalar> {
        let taken = self.rest.prefix(while: isIncluded)
        self.rest = self.rest[taken.endIndex...]
        self.line += taken.count { $0 == "\n" }
        return taken
    }
}

extension Unicode.Scalar {
    /// Whether Python counts this character as white space.
    fileprivate var isSpace: Bool { self.properties.isWhitespace || (0x1C...0x1F).contains(self.value) }
    fileprivate var isBlank: Bool { self.isSpace && self != "\n" }
}

extension String {
    fileprivate init(_ scalars: ArraySlice<Unicode.Scalar>) { self.init(UnicodeScalarView(scalars)) }
}
