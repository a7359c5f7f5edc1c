internal import HoldfastCYAML

/// A YAML document, with its aliases and merges resolved.
struct YAMLDocument {
    struct Problem: Error {
        let line: Int
        let text: String
    }

    static let deepestLevel = 8
    /// The maximum size of a document in bytes, with its aliases expanded. Each value counts as 16 additional bytes, so
    /// that the number of empty values is limited too.
    static let largestSize = 2 << 20

    private(set) var root = YAMLValue.null
    /// The line of each key, counted from 1.
    private(set) var lines: [SettingKey: Int] = [:]
    /// The lists in which some commas have a space after them and others do not, as in `[worker, --queues=a,b]`.
    private(set) var unevenLists: Set<SettingKey> = []
    private let source: [ArraySlice<UInt8>]
    private var anchors: [String: (value: YAMLValue, size: Int)] = [:]
    private var size = 0

    init(_ bytes: [UInt8]) throws(Problem) {
        self.source = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        let parser = EventParser(bytes)
        do throws(Problem) {
            while case let event = try parser.next(), event.type != YAML_STREAM_END_EVENT {
                guard event.type == YAML_DOCUMENT_START_EVENT else { continue }
                guard self.size == 0 else {
                    throw Problem(line: event.line, text: "a second document begins here: remove the line ---")
                }
                let first = try parser.next()
                self.root = try self.value(of: first, at: [], from: parser)
                guard self.root.isNull || self.root.members != nil else {
                    throw Problem(
                        line: first.line,
                        text: "write the name of each program with a colon and a space, as in 'web: ./server'"
                    )
                }
            }
        } catch {
            // An invisible character is the most likely cause of an error in its line, or in the next one.
            for line in [error.line, parser.contextLine ?? error.line, error.line - 1] {
                let code = String(self.text(ofLine: line).prefix { $0 != "#" })
                if let text = code.invisibleCharacterProblem { throw Problem(line: line, text: text) }
            }
            throw error
        }
    }

    /// Returns a line as it is written, counted from 1.
    func text(ofLine line: Int) -> String {
        self.source.indices.contains(line - 1)
            ? String(
                decoding: self.source[line - 1].trimmingPrefix(line == 1 ? "\u{FEFF}".utf8 : "".utf8),
                as: UTF8.self
            ) : ""
    }

    private mutating func value(of event: EventParser.Event, at key: SettingKey, from parser: EventParser)
        throws(Problem) -> YAMLValue
    {
        func problem(_ text: String) -> Problem { Problem(line: event.line, text: text) }
        let tooDeep = "the values are nested more than \(Self.deepestLevel) levels deep: check the indentation"
        guard key.count <= Self.deepestLevel else { throw problem(tooDeep) }
        guard !event.hasTag else { throw problem("a value must not begin with '!': put it in quotes") }
        let before = self.size
        let value: YAMLValue
        switch event.type {
        case YAML_ALIAS_EVENT:
            guard let target = self.anchors[event.text] else {
                throw problem("there is no anchor &\(event.text): define it above this line")
            }
            guard key.count + target.value.depth <= Self.deepestLevel else { throw problem(tooDeep) }
            value = target.value
            self.size += target.size
        case YAML_SEQUENCE_START_EVENT: value = try self.list(at: key, from: parser)
        case YAML_MAPPING_START_EVENT: value = try self.mapping(at: key, from: parser)
        case _ where event.isPlain && ["", "~", "null", "Null", "NULL"].contains(event.text): value = .null
        default:
            // YAML removes only plain spaces around a value.
            let ends = String(event.text.unicodeScalars.prefix(1)) + String(event.text.unicodeScalars.suffix(1))
            if event.isPlain, let text = ends.invisibleCharacterProblem { throw problem(text) }
            value = .text(event.text, isPlain: event.isPlain)
        }
        self.size += event.text.utf8.count + 16
        guard self.size <= Self.largestSize else {
            throw problem("the file is too large with its aliases: use fewer of them")
        }
        if let anchor = event.anchor { self.anchors[anchor] = (value, self.size - before) }
        return value
    }

    private mutating func list(at key: SettingKey, from parser: EventParser) throws(Problem) -> YAMLValue {
        var elements: [YAMLValue] = []
        var previous: EventParser.Event?
        var (hasBareComma, hasSpace) = (false, false)
        while case let next = try parser.next(), next.type != YAML_SEQUENCE_END_EVENT {
            elements.append(try self.value(of: next, at: key + ["\(elements.count)"], from: parser))
            if let previous {
                let gap = next.characters.lowerBound - previous.characters.upperBound
                hasBareComma = hasBareComma || gap == 1 && previous.isPlain && next.isPlain
                hasSpace = hasSpace || gap > 1
            }
            previous = next
        }
        if hasBareComma, hasSpace { self.unevenLists.insert(key) }
        return .list(elements)
    }

    private mutating func mapping(at parent: SettingKey, from parser: EventParser) throws(Problem) -> YAMLValue {
        var members: [(key: String, value: YAMLValue)] = []
        var positions: [String: Int] = [:]
        while case let name = try parser.next(), name.type != YAML_MAPPING_END_EVENT {
            func problem(_ text: String) -> Problem { Problem(line: name.line, text: text) }
            let key = parent + [name.text]
            guard name.type == YAML_SCALAR_EVENT else { throw problem("a key must be a string: put it in quotes") }
            if let text = name.text.invisibleCharacterProblem { throw problem(text) }
            // In `{command: worker --queues=a,b}`, YAML takes `b` for a key without a value.
            guard !name.lacksColon else {
                throw problem(
                    "\"\(name.text)\" stands alone in braces: put a value that contains a comma in quotes, and write a colon and a space after each key"
                )
            }
            if let first = self.lines.updateValue(name.line, forKey: key) {
                throw problem("\"\(name.text)\" is already in line \(first): remove or rename one of them")
            }
            self.size += name.text.utf8.count
            let value = try self.value(of: parser.next(), at: key, from: parser)
            let isMerge = name.text == "<<"
            let additions = isMerge ? value.elements ?? [value] : [.mapping([(name.text, value)])]
            for addition in additions where !addition.isNull {
                guard let added = addition.members else { throw problem("<< must refer to keys and values") }
                for member in added {
                    if let position = positions[member.key] {
                        if !isMerge { members[position] = member }
                    } else {
                        positions[member.key] = members.count
                        members.append(member)
                    }
                }
            }
        }
        return .mapping(members)
    }
}

extension String {
    /// Names the first character that looks like a space or like nothing, but is text for YAML and for the shell. Such
    /// characters come from web pages and word processors.
    var invisibleCharacterProblem: String? {
        let scalar = self.unicodeScalars.first {
            !$0.isASCII && ($0.properties.isWhitespace || ["\u{200B}", "\u{2060}", "\u{FEFF}"].contains($0))
        }
        guard let scalar else { return nil }
        let digits = String(scalar.value, radix: 16, uppercase: true)
        let code = "U+" + String(repeating: "0", count: 4 - digits.count) + digits
        let name = scalar == "\u{A0}" ? "a no-break space" : "an invisible character"
        return "the text contains \(name) (\(code)): remove it, or type a plain space instead"
    }
}

/// Reads the events of libyaml.
private final class EventParser {
    struct Event {
        let type: yaml_event_type_t
        let line: Int
        /// The position in the document.
        let characters: Range<Int>
        /// The text of a scalar, or the name of an alias.
        var text = ""
        var anchor: String?
        var isPlain = false
        var hasTag = false
        /// Whether this is a key in braces that no colon follows.
        var lacksColon = false
    }

    // The parser stores pointers to itself and to its input, so neither may move.
    private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    private let input: UnsafeMutableBufferPointer<UInt8>

    init(_ bytes: [UInt8]) {
        self.input = .allocate(capacity: bytes.count + 1)
        _ = self.input.initialize(from: bytes + [0])
        yaml_parser_initialize(self.parser)
        yaml_parser_set_input_string(self.parser, self.input.baseAddress, bytes.count)
    }

    deinit {
        yaml_parser_delete(self.parser)
        self.parser.deallocate()
        self.input.deallocate()
    }

    func next() throws(YAMLDocument.Problem) -> Event {
        var raw = yaml_event_t()
        guard yaml_parser_parse(self.parser, &raw) == 1 else { throw self.problem }
        defer { yaml_event_delete(&raw) }
        var event = Event(
            type: raw.type,
            line: raw.start_mark.line + 1,
            characters: raw.start_mark.index..<max(raw.start_mark.index, raw.end_mark.index)
        )
        var (anchor, tag): (UnsafeMutablePointer<UInt8>?, UnsafeMutablePointer<UInt8>?) = (nil, nil)
        switch raw.type {
        case YAML_ALIAS_EVENT: event.text = String(cString: raw.data.alias.anchor)
        case YAML_SEQUENCE_START_EVENT: (anchor, tag) = (raw.data.sequence_start.anchor, raw.data.sequence_start.tag)
        case YAML_MAPPING_START_EVENT: (anchor, tag) = (raw.data.mapping_start.anchor, raw.data.mapping_start.tag)
        case YAML_SCALAR_EVENT:
            let scalar = raw.data.scalar
            (anchor, tag) = (scalar.anchor, scalar.tag)
            event.text = String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
            event.isPlain = scalar.style == YAML_PLAIN_SCALAR_STYLE
            event.lacksColon = self.parser.pointee.state == YAML_PARSE_FLOW_MAPPING_EMPTY_VALUE_STATE
        default: break
        }
        (event.anchor, event.hasTag) = (anchor.map { String(cString: $0) }, tag != nil)
        return event
    }

    /// After a syntax error, the line in which the unfinished part begins.
    var contextLine: Int? { self.parser.pointee.context == nil ? nil : self.parser.pointee.context_mark.line + 1 }

    private var problem: YAMLDocument.Problem {
        let parser = self.parser.pointee
        let text = parser.problem.map { String(cString: $0) } ?? "not enough memory"
        guard parser.error != YAML_READER_ERROR else {
            return .init(
                line: 1 + self.input.prefix(parser.problem_offset).count { $0 == UInt8(ascii: "\n") },
                text: "\(text): use plain UTF-8 text"
            )
        }
        let context = parser.context.map { " \(String(cString: $0)) from line \(parser.context_mark.line + 1)" } ?? ""
        return .init(
            line: parser.problem_mark.line + 1,
            text:
                "\(text)\(context): write YAML, indent with spaces, and put a command in quotes if it contains ': ', brackets or braces, or begins with a quote. A schedule that begins with * or @ needs quotes too"
        )
    }
}
