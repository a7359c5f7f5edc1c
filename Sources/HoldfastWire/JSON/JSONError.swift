/// The limits for a JSON text. A reader rejects texts that exceed them.
package struct JSONLimits: Sendable, Hashable {
    /// The maximum length of a text in bytes. Longer texts are rejected without being read.
    package var maximumBytes: Int
    /// The maximum depth of nested arrays and objects.
    package var maximumDepth: Int

    package init(maximumBytes: Int = 1 << 20, maximumDepth: Int = 64) {
        self.maximumBytes = maximumBytes
        self.maximumDepth = maximumDepth
    }
}

/// The error for a text that is not valid JSON, that exceeds a limit, or that contains a member with an unsuitable
/// value. It describes one problem and its position.
package struct JSONError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Reason: Hashable, Sendable {
        case unexpectedEnd
        case unexpectedByte(UInt8, expected: String)
        case trailingBytes
        case invalidNumber
        case numberOutOfRange
        case invalidEscape
        case loneSurrogate
        case controlCharacter
        case invalidUTF8
        case duplicateKey(String)
        case wrongKind(member: String, expected: String)
        case tooDeep(limit: Int)
        case tooLong(limit: Int)
    }

    package var reason: Reason
    /// The position of the problem, as an offset in the text. This is usually the first wrong byte, or the first byte
    /// of a string, number or key that is wrong as a whole.
    package var offset: Int

    package init(_ reason: Reason, at offset: Int) {
        self.reason = reason
        self.offset = offset
    }

    package var description: String { "malformed JSON at byte \(self.offset): \(self.reason.sentence)" }
}

extension JSONError.Reason {
    package var sentence: String {
        switch self {
        case .unexpectedEnd: "the text ends too early"
        case .unexpectedByte(let byte, let expected): "found \(Self.name(byte)), expected \(expected)"
        case .trailingBytes: "there is more text after the value"
        case .invalidNumber: "invalid number"
        case .numberOutOfRange: "the number is too large"
        case .invalidEscape: "unknown escape in a string"
        case .loneSurrogate: "an escaped surrogate without its other half"
        case .controlCharacter: "a control character in a string must be escaped"
        case .invalidUTF8: "not valid UTF-8"
        case .duplicateKey(let key): "the key \"\(key.prefix(64))\" occurs twice in one object"
        case .wrongKind(let member, let expected): "\"\(member)\" must be \(expected)"
        case .tooDeep(let limit): "nested deeper than \(limit)"
        case .tooLong(let limit): "longer than \(limit) bytes"
        }
    }

    private static func name(_ byte: UInt8) -> String {
        (0x21...0x7e).contains(byte) ? "'\(Character(Unicode.Scalar(byte)))'" : "byte \(byte)"
    }
}
