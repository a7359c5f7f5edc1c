/// A line for the shell that runs exactly one program, which can therefore replace that shell.
///
/// This is not a full parser of the shell's language. It rejects all syntax except a few forms that are known to be
/// harmless.
struct SimpleCommand {
    /// The reserved words and built-in commands of common shells, which `exec` cannot run or would run differently.
    private static let shellWords = Set(
        """
        ! . : [ [[ { } alias bg break builtin case cd command continue coproc declare do done echo elif else esac eval exec exit \
        export false fc fg fi for function getopts hash if jobs kill let local printf pwd read readonly return select set shift \
        source test then time times trap true type typeset ulimit umask unalias unset until wait while
        """.split(separator: " ")
    )

    /// The line with `exec` before the program.
    let lineWithExec: String
    /// The program's name or path. Nil if only the shell can determine the file.
    let executable: String?

    /// Returns nil unless the line has only one program with its arguments, assignments and redirections.
    init?(_ line: String) {
        guard let words = Self.words(of: line) else { return nil }
        var rest = words[...]
        while let word = rest.first, Self.isAssignment(word) || Self.isRedirection(word) {
            // In a redirection, the file name can be a separate word, as in `> log`.
            let isOperator = Self.isRedirection(word) && word.last.map("<>&".contains) == true
            rest = rest.dropFirst(isOperator ? 2 : 1)
        }
        guard let program = rest.first, !program.hasPrefix("-"), !program.contains(where: "<>".contains),
            !Self.shellWords.contains(program.filter { !"'\"\\".contains($0) }[...])
        else { return nil }
        self.lineWithExec = line[..<program.startIndex] + "exec " + line[program.startIndex...]
        let isLiteral = !program.contains(where: "'\"\\$~*?[{".contains) && !words.contains { $0.hasPrefix("PATH=") }
        self.executable = isLiteral ? String(program) : nil
    }

    private static func isAssignment(_ word: Substring) -> Bool {
        let name = word.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
        return name.first?.isNumber == false && word.dropFirst(name.count).first == "="
    }

    private static func isRedirection(_ word: Substring) -> Bool {
        word.drop(while: \.isNumber).first.map("<>".contains) == true
    }

    /// Splits a line at the spaces outside quotes. Returns nil if it may contain more than one command.
    private static func words(of line: String) -> [Substring]? {
        var (words, rest) = ([Substring](), line.unicodeScalars[...])
        while rest.last == "\n" { rest.removeLast() }
        while true {
            rest = rest.drop { $0 == " " || $0 == "\t" }
            guard let first = rest.first, first != "#" else { return rest.contains("\n") ? nil : words }
            let start = rest.startIndex
            guard Self.skipWord(in: &rest) else { return nil }
            let word = line[start..<rest.startIndex]
            if word != "\\\n" { words.append(word) }
        }
    }

    private static func skipWord(in rest: inout Substring.UnicodeScalarView) -> Bool {
        func skip(through end: Unicode.Scalar, avoiding doubtful: String) -> Bool {
            rest = rest.drop { $0 != end && !doubtful.unicodeScalars.contains($0) }
            return rest.popFirst() == end
        }
        var (isInQuotes, previous): (Bool, Unicode.Scalar?) = (false, nil)
        while let next = rest.first, isInQuotes || next != " " && next != "\t" {
            rest.removeFirst()
            switch next {
            case "\\": guard rest.popFirst() != nil else { return false }
            case "`": return false
            case "\"": isInQuotes.toggle()
            case "$" where rest.first == "(" || rest.first == "{":
                guard skip(through: rest.removeFirst() == "(" ? ")" : "}", avoiding: "'\"`\\({\n") else { return false }
            case _ where isInQuotes: break
            case "'": guard previous != "$", skip(through: "'", avoiding: "") else { return false }
            case "&": guard previous == "<" || previous == ">" else { return false }
            case ";", "|", "(", ")", "\n": return false
            default: break
            }
            previous = next
        }
        return !isInQuotes
    }
}
