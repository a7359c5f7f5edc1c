internal import HoldfastCYAML
import HoldfastJSON
import HoldfastSettings

/// A YAML document in which every scalar is a text or null. The type of a setting decides what a text means, so `no`
/// and `010` stay as they are.
struct YAMLDocument {
    struct Problem: Error {
        let line: Int
        let text: String
    }

    static let deepestLevel = 8
    /// The maximum size of a document in bytes, with its aliases expanded. Each value counts as 16 additional bytes, so
    /// that the number of empty values is limited too.
    static let largestSize = 2 << 20

    private(set) var root = JSONValue.null
    /// The line of each key, counted from 1.
    private(set) var lines: [SettingKey: Int] = [:]
    private var anchors: [String: (value: JSONValue, size: Int)] = [:]
    private var size = 0

    init(_ bytes: [UInt8]) throws(Problem) {
        let parser = EventParser(bytes)
        while case let event = try parser.next(), event.type != YAML_STREAM_END_EVENT {
            guard event.type == YAML_DOCUMENT_START_EVENT else { continue }
            guard self.size == 0 else {
                throw Problem(line: event.line, text: "a second document begins here: remove the line ---")
            }
            self.root = try self.value(of: parser.next(), at: [], from: parser)
        }
    }

    private mutating func value(of event: EventParser.Event, at key: SettingKey, from parser: EventParser)
        throws(Problem) -> JSONValue
    {
        func problem(_ text: String) -> Problem { Problem(line: event.line, text: text) }
        let tooDeep = "the values are nested more than \(Self.deepestLevel) levels deep: check the indentation"
        guard key.count <= Self.deepestLevel else { throw problem(tooDeep) }
        guard !event.hasTag else { throw problem("a value must not begin with '!': put it in quotes") }
        let before = self.size
        let value: JSONValue
        switch event.type {
        case YAML_ALIAS_EVENT:
            guard let target = self.anchors[event.text] else {
                throw problem("there is no anchor &\(event.text): define it above this line")
            }
            guard key.count + Self.depth(of: target.value) <= Self.deepestLevel else { throw problem(tooDeep) }
            value = target.value
            self.size += target.size
        case YAML_SEQUENCE_START_EVENT:
            var elements: [JSONValue] = []
            while case let next = try parser.next(), next.type != YAML_SEQUENCE_END_EVENT {
                elements.append(try self.value(of: next, at: key + ["\(elements.count)"], from: parser))
            }
            value = .array(elements)
        case YAML_MAPPING_START_EVENT: value = .object(try self.mapping(at: key, from: parser))
        default: value = event.isPlain && event.text.isEmpty ? .null : .string(event.text)
        }
        self.size += event.text.utf8.count + 16
        guard self.size <= Self.largestSize else {
            throw problem("the file is too large with its aliases: use fewer of them")
        }
        if let anchor = event.anchor { self.anchors[anchor] = (value, self.size - before) }
        return value
    }

    private mutating func mapping(at parent: SettingKey, from parser: EventParser) throws(Problem) -> JSONObject {
        var object = JSONObject()
        while case let name = try parser.next(), name.type != YAML_MAPPING_END_EVENT {
            let key = parent + [name.text]
            guard name.type == YAML_SCALAR_EVENT else {
                throw Problem(line: name.line, text: "a key must be a text: put it in quotes")
            }
            if let first = self.lines.updateValue(name.line, forKey: key) {
                throw Problem(
                    line: name.line,
                    text: "\"\(name.text)\" is already in line \(first): remove or rename one of them"
                )
            }
            self.size += name.text.utf8.count
            let value = try self.value(of: parser.next(), at: key, from: parser)
            guard name.text == "<<" else {
                object[name.text] = value
                continue
            }
            for defaults in value.array ?? [value] {
                guard let members = defaults.object else {
                    throw Problem(line: name.line, text: "<< must refer to keys and values")
                }
                for member in members where object[member.key] == nil { object[member.key] = member.value }
            }
        }
        return object
    }

    private static func depth(of value: JSONValue) -> Int {
        (value.array ?? value.object?.map(\.value))?.map { 1 + Self.depth(of: $0) }.max() ?? 0
    }
}

/// Reads the events of libyaml.
private final class EventParser {
    struct Event {
        let type: yaml_event_type_t
        let line: Int
        /// The text of a scalar, or the name of an alias.
        var text = ""
        var anchor: String?
        var isPlain = false
        var hasTag = false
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
        var event = Event(type: raw.type, line: raw.start_mark.line + 1)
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
        default: break
        }
        (event.anchor, event.hasTag) = (anchor.map { String(cString: $0) }, tag != nil)
        return event
    }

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
                "\(text)\(context): write YAML, indent with spaces, and put a command in quotes if it contains ': ', brackets or braces, or begins with a quote"
        )
    }
}
