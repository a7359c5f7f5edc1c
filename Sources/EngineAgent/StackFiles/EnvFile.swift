import Glibc
import HoldfastUtilities

/// The lines of a file of variables, such as `.env`. The syntax is that of Docker Compose.
struct EnvFile {
    struct Assignment {
        let line: Int
        let name: String
        /// The value without quotes and escapes, before variables are expanded. A dollar sign that must stay text is a
        /// NUL here, which no file can contain. Nil if the line is only a name.
        fileprivate let text: String?

        /// Returns the value with its variables expanded. A line that is only a name takes the value of `lookUp`.
        func value(onWarning: (String) -> Void, _ lookUp: (String) throws -> String?) throws -> String? {
            func report(_ problem: ReferenceProblem) throws {
                switch problem {
                case .required: throw Problem(line: self.line, text: "a ${...?...} requires a variable: set it")
                case .unset: onWarning("a ${...} names no variable, and is left out: set it, or use single quotes")
                case .unsupported: onWarning("a ${ begins no ${NAME}, and stays text: correct it, or use single quotes")
                }
            }
            guard let text = self.text else {
                let value: String? = try lookUp(self.name)
                if value == nil { onWarning("this line sets nothing: write NAME=value") }
                return value
            }
            let value: String = try text.expandingVariables(onProblem: report, lookUp)
            return value.utf8.contains(0)
                ? String(decoding: value.utf8.map { $0 == 0 ? 0x24 : $0 }, as: UTF8.self) : value
        }
    }

    /// An error or a warning. It never quotes the file, because any part of a line can be a secret.
    struct Problem: Error {
        let line: Int
        let text: String
    }

    private static let escapes: [Unicode.Scalar: Unicode.Scalar] = [
        "a": "\u{7}", "b": "\u{8}", "f": "\u{C}", "n": "\n", "r": "\r", "t": "\t", "v": "\u{B}", "\\": "\\", "$": "\0",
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
            var name: String =
                self.rest.first == "'"
                ? try self.readQuoted() : String(self.take { !$0.isSpace && $0 != "=" && $0 != "#" })
            self.take { $0.isBlank }
            var hasValue: Bool = true
            if self.rest.first == "=" {
                self.rest.removeFirst()
            } else if name.hasSuffix(":") {
                name.removeLast()
            } else {
                hasValue = false
            }
            guard !name.isEmpty, !name.utf8.contains(where: "=\0".utf8.contains), hasValue || name.isShellName else {
                throw Problem(line: line, text: "write NAME=value. Put a value with several lines in quotes")
            }
            self.assignments.append(Assignment(line: line, name: name, text: hasValue ? try self.readValue() : nil))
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
        guard !value.suffix(2).elementsEqual([" ", "\\"]) else {
            throw Problem(line: self.line, text: "a backslash does not continue a line: join the lines, or use quotes")
        }
        return String(value)
    }

    /// In single quotes, the only escape is that of the quote, and no variable is expanded.
    private mutating func readQuoted() throws(Problem) -> String {
        let (quote, line): (Unicode.Scalar, Int) = (self.rest.removeFirst(), self.line)
        var value: String.UnicodeScalarView = .init()
        while var scalar = self.rest.popFirst() {
            if scalar == quote { return String(value) }
            if scalar == "\\", let next = self.rest.popFirst() {
                if let escaped = next == quote ? next : quote == "\"" ? Self.escapes[next] : nil {
                    value.append(escaped)
                    continue
                }
                value.append(scalar)
                scalar = next
            }
            if scalar == "\n" { self.line += 1 }
            value.append(quote == "'" && scalar == "$" ? "\0" : scalar)
        }
        throw Problem(line: line, text: "a quote (\(quote)) is not closed: add the closing one")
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
    fileprivate var isSpace: Bool { !(0x21...0x7E).contains(self.value) && self.properties.isWhitespace }
    fileprivate var isBlank: Bool { self.isSpace && self != "\n" }
}

extension String {
    /// Whether every shell passes a variable with this name on.
    var isShellName: Bool {
        self.utf8.first.map { isdigit(Int32($0)) == 0 } == true
            && self.utf8.allSatisfy { $0 < 0x80 && isalnum(Int32($0)) != 0 || $0 == UInt8(ascii: "_") }
    }

    fileprivate init(_ scalars: ArraySlice<Unicode.Scalar>) { self.init(UnicodeScalarView(scalars)) }
}
