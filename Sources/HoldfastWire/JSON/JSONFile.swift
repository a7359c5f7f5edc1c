/// Reads the JSON files that people edit: settings, client files and secrets.
///
/// The Python client has the same rules. The table `Clients/python/tests/client-files.json` tests both.
package struct JSONFile {
    /// A mistake in the file. The text does not name the file.
    package struct Mistake: Error, CustomStringConvertible {
        package let description: String
    }

    package let object: JSONObject

    /// Parses one JSON object in UTF-8, with or without a byte order mark.
    package init(_ file: some Sequence<UInt8>) throws(Mistake) {
        let bytes = Array(Array(file).trimmingPrefix("\u{FEFF}".utf8))
        let value: JSONValue
        do { value = try JSONValue.parse(bytes) } catch {
            let line = bytes.prefix(error.offset).count { $0 == UInt8(ascii: "\n") } + 1
            let remedy = Self.remedy(for: error.reason).map { "; \($0)" } ?? ""
            throw Mistake(description: "malformed JSON in line \(line): \(error.reason.sentence)\(remedy)")
        }
        guard let object = value.object else { throw Mistake(description: "the content must be a JSON object") }
        self.object = object
    }

    /// Decodes the object. The error names the member that is missing or wrong.
    package func decoded<Value: Decodable>(as type: Value.Type) throws(Mistake) -> Value {
        func name(_ path: [any CodingKey]) -> String {
            "\"\(path.map { $0.intValue.map(String.init) ?? $0.stringValue }.joined(separator: "."))\""
        }
        do { return try JSONValue.object(self.object).decoded(as: type) } catch {
            switch error as? DecodingError {
            case .keyNotFound(let key, let context):
                throw Mistake(description: "\(name(context.codingPath + [key])) is missing")
            case .typeMismatch(_, let context), .valueNotFound(_, let context):
                throw Mistake(description: "\(name(context.codingPath)) has the wrong type")
            default: throw Mistake(description: "a value is not valid: \(error)")
            }
        }
    }

    private static func remedy(for reason: JSONError.Reason) -> String? {
        switch reason {
        case .unexpectedByte(0x80..., _), .unexpectedByte(0, _), .invalidUTF8:
            "save the file as UTF-8, with plain spaces and straight quotes"
        case .unexpectedByte(UInt8(ascii: "/"), _), .unexpectedByte(UInt8(ascii: "#"), _): "JSON allows no comments"
        case .unexpectedByte(UInt8(ascii: "'"), _): "use double quotes"
        case .unexpectedByte(UInt8(ascii: "}"), "a key"), .unexpectedByte(UInt8(ascii: "]"), "a value"):
            "remove the comma before it"
        case .controlCharacter: #"close the quotes, or write a line break as \n"#
        default: nil
        }
    }
}
