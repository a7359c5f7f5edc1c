import HoldfastWire

/// Finds the entries of a file that YAML accepts, but that would mean something else than their author thinks.
enum LikelyMistakes {
    /// A problem, and the key of the program that has it.
    typealias Finding = (key: SettingKey, text: String)

    private static let booleans = ["true", "false"]
    /// The words with which people and templates switch a setting on or off.
    private static let switches = Self.booleans + ["yes", "no", "on", "off", "none"]

    // MARK: Errors

    /// Says why a top-level entry is no program. An entry with the key `command` always is one.
    static func problem(withEntry name: String, _ value: YAMLValue) -> String? {
        guard value["command"] == nil else { return nil }
        let longForm = "For a program of this name, write '\(name): {command: ...}'"
        // `schedule` is also a usual name of a program, whose command does not begin like five fields.
        if name.lowercased() == "schedule", value.json?.string?.prefixMatch(of: /[0-9]+[ ,\/-]|[*@]/) == nil {
            return nil
        }
        // Only two keys have keys of their own. Any other mapping is a program that lacks its command.
        if let key = ProgramDeclaration.CodingKeys(rawValue: name.lowercased().replacing("_", with: "-")),
            value.members == nil || key == .environment || key == .priority
        {
            return "this is a key of a program: indent it below that program. \(longForm)"
        }
        if let problem = ForeignKeys.problem(withSection: name, value) { return problem }
        return ForeignKeys.problem(withTopLevelKey: name).map { "\($0). \(longForm)" }
    }

    /// The keys of a program that cannot mean what they say.
    static func errors(in program: YAMLValue) -> [Finding] {
        (program.members ?? []).compactMap { key, value in
            let problem =
                ForeignKeys.problem(with: key)
                ?? Self.problem(with: value, of: key).map { "\"\(key)\" \($0)" }
            return problem.map { ([key], $0) }
        }
    }

    private static func problem(with value: YAMLValue, of key: String) -> String? {
        let word = value.plainText ?? ""
        switch ProgramDeclaration.CodingKeys(rawValue: key) {
        case .environment where value.elements != nil:
            return "must not be a list: write each variable with a colon, as in {PORT: 8000}"
        case .environment where value["lease"] != nil:
            return #"contains "lease", so the program would run on every host: indent that line like "command""#
        case .lease where Self.switches.contains(word.lowercased()),
            .holder where Self.switches.contains(word.lowercased()):
            return
                "must be a name, not \(word): write a name, or remove the key. To use this word as the name, put it in quotes"
        case .command, .probe:
            let isNumber = word.contains(where: \.isNumber) && Double(word) != nil
            if isNumber || (key == "probe" ? Self.switches : Self.booleans).contains(word.lowercased()) {
                return
                    "must be a command, not \(word): write a command, or remove the line. To run \(word), put it in quotes"
            }
            if value.elements?.contains(where: \.isNull) == true {
                return "has an element without a value: remove it, or put null and ~ in quotes"
            }
            return nil
        default: return nil
        }
    }

    // MARK: Warnings

    /// The keys of a valid program that probably do not mean what they say.
    static func warnings(about name: String, _ value: YAMLValue, in document: YAMLDocument) -> [Finding] {
        var findings: [Finding] = []
        for key in ["command", "probe"] {
            let isShortForm = key == "command" && value.members == nil
            if case .text(let line, _)? = isShortForm ? value : value[key], let text = Self.problem(inShellLine: line) {
                findings.append(([key], text))
            }
            if document.unevenLists.contains(isShortForm ? [name] : [name, key]) {
                findings.append(([key], "is split at each comma: put an argument that contains a comma in quotes"))
            }
        }
        let commentRemedy = "because # begins a comment: put the value in quotes, or remove the line"
        func isCommentedOut(_ key: [String], _ value: YAMLValue) -> Bool {
            value.isNull && document.lines[[name] + key].map { document.text(ofLine: $0).contains(/:\s+#\S/) } == true
        }
        for (key, value) in value.members ?? [] where isCommentedOut([key], value) {
            findings.append(([key], "has no value, \(commentRemedy)"))
        }
        if let schedule: YAMLValue = value["schedule"], schedule.isNull, !isCommentedOut(["schedule"], schedule) {
            findings.append(
                (["schedule"], "has no value, so the program runs all the time: add one, or remove the key")
            )
        }
        for (variable, value) in value["environment"]?.members ?? [] {
            let key = ["environment", variable]
            if ProgramDeclaration.CodingKeys(rawValue: variable) != nil {
                findings.append((key, "sets a variable \(variable): if you mean the key, indent it like \"command\""))
            }
            if isCommentedOut(key, value) { findings.append((key, "does not set \(variable), \(commentRemedy)")) }
        }
        return findings
    }

    /// Follows the quotes of a line for the shell. Gives up at syntax that has its own rules for quotes.
    private static func problem(inShellLine line: String) -> String? {
        if line.starts(with: /[0-9*][0-9*,\/-]*\s+[0-9*][0-9*,\/-]*\s|@[a-z]+\s/) {
            return #"begins like a line of a crontab: move its times into the key "schedule""#
        }
        var rest = line.unicodeScalars[...]
        var quote: Unicode.Scalar?
        var previous: Unicode.Scalar = " "
        while let next = rest.popFirst() {
            defer { previous = next }
            switch (next, quote) {
            case (_, let open?) where next == open: quote = nil
            case (_, "'"?): break
            case ("\\", _):
                guard rest.popFirst() == " ", quote == nil, rest.first != " ", previous == " " || rest.first == "-"
                else { break }
                return
                    "has a backslash before a space. YAML joins lines with a space: remove the backslash, or begin the value with |"
            case ("`", _?): return nil
            case ("(", _?) where previous == "$":
                if rest.prefix(while: { $0 != ")" }).contains(where: { $0 == "\"" || $0 == "(" }) { return nil }
            case (_, _?): break
            case ("<", _) where previous == "<", ("'", _) where previous == "$": return nil
            case ("'", _), ("\"", _): quote = next
            case ("#", _) where " \t\n;&|(".unicodeScalars.contains(previous): rest = rest.drop { $0 != "\n" }
            default:
                if !next.isASCII, let problem = String(next).invisibleCharacterProblem {
                    return "is not split as it seems, because \(problem)"
                }
            }
        }
        return quote.map {
            "has an open quote (\($0)). YAML cuts a line at ' #': close the quote, or put the whole value in quotes"
        }
    }
}
