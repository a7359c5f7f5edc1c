/// Reads one JSON text from its bytes, in a single pass. If the text is not valid, the methods throw an error that
/// describes the problem.
///
/// The reader stores only its position, because a structure that stores a `Span` needs an experimental feature of
/// Swift. Pass the same bytes to each method. The span checks each index, so a fault in this code cannot read other
/// memory.
@usableFromInline package struct JSONReader {
    private let maximumDepth: Int
    /// The number of bytes that have been read.
    @usableFromInline package var index = 0
    /// The number of objects and arrays that contain the current position.
    private var depth = 0

    package init(maximumDepth: Int = JSONLimits().maximumDepth) {
        self.maximumDepth = maximumDepth
    }

    /// Creates a reader. Throws if the text is longer than `limits` allow.
    package init(for bytes: Span<UInt8>, limits: JSONLimits) throws(JSONError) {
        guard bytes.count <= limits.maximumBytes else {
            throw JSONError(.tooLong(limit: limits.maximumBytes), at: limits.maximumBytes)
        }
        self.init(maximumDepth: limits.maximumDepth)
    }

    // MARK: Simple values

    /// Skips white space, and then `byte` if it comes next. Returns whether `byte` was skipped.
    @inlinable @inline(__always)
    package mutating func skip(_ byte: UInt8, in bytes: Span<UInt8>) -> Bool {
        if !self.isNext(byte, in: bytes) { self.skipWhiteSpace(in: bytes) }
        guard self.isNext(byte, in: bytes) else { return false }
        self.index += 1
        return true
    }

    /// Skips white space. Returns whether the reader is then at the end of the text.
    package mutating func isAtEnd(in bytes: Span<UInt8>) -> Bool {
        self.skipWhiteSpace(in: bytes)
        return self.index == bytes.count
    }

    /// Reads a string of printable ASCII characters without escapes, and returns the range of its bytes. Returns `nil`
    /// for everything else.
    @inlinable @inline(__always)
    package mutating func plainString(in bytes: Span<UInt8>) -> Range<Int>? {
        guard self.skip(UInt8(ascii: "\""), in: bytes) else { return nil }
        let first = self.index
        self.index = bytes.endOfPlainText(from: first)
        guard self.isNext(UInt8(ascii: "\""), in: bytes) else { return nil }
        self.index += 1
        return first..<self.index - 1
    }

    /// Reads an integer that is not negative and has at most 18 digits. Returns `nil` for everything else.
    package mutating func wholeNumber(in bytes: Span<UInt8>) -> Int64? {
        self.skipWhiteSpace(in: bytes)
        let first = self.index
        var (value, count): (Int64, Int) = (0, 0)
        for position in first..<bytes.count {
            let digit = bytes[position] &- UInt8(ascii: "0")
            guard digit < 10 else { break }
            (value, count) = (value &* 10 &+ Int64(digit), count &+ 1)
        }
        self.index += count
        guard (1...18).contains(count), count == 1 || bytes[first] != UInt8(ascii: "0") else { return nil }
        let isFraction =
            self.isNext(UInt8(ascii: "."), in: bytes) || self.isNext(UInt8(ascii: "e"), in: bytes)
            || self.isNext(UInt8(ascii: "E"), in: bytes)
        return isFraction ? nil : value
    }

    // MARK: Values

    /// Reads and returns the value at the current position.
    package mutating func value(in bytes: Span<UInt8>) throws(JSONError) -> JSONValue {
        switch try self.next(in: bytes) {
        case UInt8(ascii: "{"): return .object(try self.object(in: bytes))
        case UInt8(ascii: "["):
            var elements: [JSONValue] = []
            guard try self.enter(closing: UInt8(ascii: "]"), in: bytes) else { return .array(elements) }
            repeat {
                elements.append(try self.value(in: bytes))
            } while try self.hasMore(closing: UInt8(ascii: "]"), in: bytes)
            return .array(elements)
        case UInt8(ascii: "\""): return .string(try self.string(in: bytes))
        case UInt8(ascii: "t"): return try self.word("true", .bool(true), in: bytes)
        case UInt8(ascii: "f"): return try self.word("false", .bool(false), in: bytes)
        case UInt8(ascii: "n"): return try self.word("null", .null, in: bytes)
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return try self.number(in: bytes)
        case let byte: throw JSONError(.unexpectedByte(byte, expected: "a value"), at: self.index)
        }
    }

    /// Checks that the text has ended. Throws if anything except white space is left.
    package mutating func expectEnd(in bytes: Span<UInt8>) throws(JSONError) {
        guard self.isAtEnd(in: bytes) else { throw JSONError(.trailingBytes, at: self.index) }
    }

    private mutating func object(in bytes: Span<UInt8>) throws(JSONError) -> JSONObject {
        guard try self.enterObject(in: bytes) else { return JSONObject() }
        var members: [JSONObject.Member] = []
        var keys: Set<String> = []
        repeat {
            let (key, offset) = try self.key(in: bytes)
            // Check that the key is new. In a small object, it is fastest to compare the key with all earlier ones. In
            // a large object, this would take too long, so use a set.
            let isNew: Bool
            if members.count < 12 {
                isNew = !members.contains { $0.key == key }
            } else {
                if keys.isEmpty { keys.formUnion(members.lazy.map(\.key)) }
                isNew = keys.insert(key).inserted
            }
            guard isNew else { throw JSONError(.duplicateKey(key), at: offset) }
            members.append(.init(key: key, value: try self.value(in: bytes)))
        } while try self.moveToNextMember(in: bytes)
        return JSONObject(uniqueMembers: members)
    }

    private mutating func word(_ word: StaticString, _ value: JSONValue, in bytes: Span<UInt8>) throws(JSONError)
        -> JSONValue
    {
        for offset in 0..<word.utf8CodeUnitCount {
            let byte = try self.byte(in: bytes)
            guard byte == word.utf8Start[offset] else {
                throw JSONError(.unexpectedByte(byte, expected: "'\(word)'"), at: self.index)
            }
            self.index += 1
        }
        return value
    }

    // MARK: Objects, member by member

    /// Moves to the first member of an object and returns true. If the object is empty, moves to the position after it
    /// and returns false.
    package mutating func enterObject(in bytes: Span<UInt8>) throws(JSONError) -> Bool {
        let first = try self.next(in: bytes)
        guard first == UInt8(ascii: "{") else {
            throw JSONError(.unexpectedByte(first, expected: "'{'"), at: self.index)
        }
        return try self.enter(closing: UInt8(ascii: "}"), in: bytes)
    }

    /// Reads a key and the colon after it. Returns the key and the offset of its first byte.
    package mutating func key(in bytes: Span<UInt8>) throws(JSONError) -> (key: String, offset: Int) {
        let first = try self.next(in: bytes)
        let offset = self.index
        guard first == UInt8(ascii: "\"") else {
            throw JSONError(.unexpectedByte(first, expected: "a key"), at: offset)
        }
        let key = try self.string(in: bytes)
        let colon = try self.next(in: bytes)
        guard colon == UInt8(ascii: ":") else {
            throw JSONError(.unexpectedByte(colon, expected: "':'"), at: self.index)
        }
        self.index += 1
        return (key, offset)
    }

    /// Moves to the next member of the object and returns true. After the last member, moves to the position after the
    /// object and returns false.
    package mutating func moveToNextMember(in bytes: Span<UInt8>) throws(JSONError) -> Bool {
        try self.hasMore(closing: UInt8(ascii: "}"), in: bytes)
    }

    /// Moves to the first element of an array or the first member of an object, and returns true. If the array or
    /// object is empty, moves to the position after it and returns false. `closing` is `]` for an array and `}` for an
    /// object.
    private mutating func enter(closing: UInt8, in bytes: Span<UInt8>) throws(JSONError) -> Bool {
        guard self.depth < self.maximumDepth else {
            throw JSONError(.tooDeep(limit: self.maximumDepth), at: self.index)
        }
        self.depth += 1
        self.index += 1
        guard try self.next(in: bytes) == closing else { return true }
        self.leave()
        return false
    }

    private mutating func hasMore(closing: UInt8, in bytes: Span<UInt8>) throws(JSONError) -> Bool {
        let byte = try self.next(in: bytes)
        if byte == closing {
            self.leave()
            return false
        }
        guard byte == UInt8(ascii: ",") else {
            let expected = "',' or '\(Character(Unicode.Scalar(closing)))'"
            throw JSONError(.unexpectedByte(byte, expected: expected), at: self.index)
        }
        self.index += 1
        return true
    }

    private mutating func leave() {
        self.depth -= 1
        self.index += 1
    }

    // MARK: Strings

    private mutating func string(in bytes: Span<UInt8>) throws(JSONError) -> String {
        let start = self.index
        if let plain = self.plainString(in: bytes) { return bytes.text(at: plain) }
        self.index = start + 1
        var text: [UInt8] = []
        // The index of the first byte that has not been copied to `text` yet.
        var pending = self.index
        while true {
            switch try self.byte(in: bytes) {
            case UInt8(ascii: "\""):
                bytes.extracting(pending..<self.index).withUnsafeBufferPointer { text += $0 }
                self.index += 1
                guard let string = String(validating: text, as: UTF8.self) else {
                    throw JSONError(.invalidUTF8, at: start)
                }
                return string
            case UInt8(ascii: "\\"):
                bytes.extracting(pending..<self.index).withUnsafeBufferPointer { text += $0 }
                self.index += 1
                try self.readEscape(into: &text, in: bytes)
                pending = self.index
            case 0..<0x20: throw JSONError(.controlCharacter, at: self.index)
            default: self.index += 1
            }
        }
    }

    /// Reads the part of an escape sequence after the backslash, and appends the character to `text`.
    private mutating func readEscape(into text: inout [UInt8], in bytes: Span<UInt8>) throws(JSONError) {
        let offset = self.index
        let byte = try self.byte(in: bytes)
        self.index += 1
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): text.append(byte)
        case UInt8(ascii: "b"): text.append(0x08)
        case UInt8(ascii: "f"): text.append(0x0c)
        case UInt8(ascii: "n"): text.append(0x0a)
        case UInt8(ascii: "r"): text.append(0x0d)
        case UInt8(ascii: "t"): text.append(0x09)
        case UInt8(ascii: "u"):
            var code = try self.hexadecimalUnit(in: bytes)
            if (0xd800..<0xdc00).contains(code) {
                guard try self.byte(in: bytes) == UInt8(ascii: "\\") else {
                    throw JSONError(.loneSurrogate, at: offset)
                }
                self.index += 1
                guard try self.byte(in: bytes) == UInt8(ascii: "u") else { throw JSONError(.loneSurrogate, at: offset) }
                self.index += 1
                let second = try self.hexadecimalUnit(in: bytes)
                guard (0xdc00..<0xe000).contains(second) else { throw JSONError(.loneSurrogate, at: offset) }
                code = 0x10000 + (code - 0xd800) << 10 + (second - 0xdc00)
            }
            guard let scalar = Unicode.Scalar(code) else { throw JSONError(.loneSurrogate, at: offset) }
            text.append(contentsOf: String(scalar).utf8)
        default: throw JSONError(.invalidEscape, at: offset)
        }
    }

    /// Reads the four hexadecimal digits of a `\u` escape.
    private mutating func hexadecimalUnit(in bytes: Span<UInt8>) throws(JSONError) -> UInt32 {
        var unit: UInt32 = 0
        for _ in 0..<4 {
            let byte = try self.byte(in: bytes)
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): unit = unit << 4 | UInt32(byte - UInt8(ascii: "0"))
            case UInt8(ascii: "a")...UInt8(ascii: "f"), UInt8(ascii: "A")...UInt8(ascii: "F"):
                unit = unit << 4 | UInt32((byte | 0x20) - UInt8(ascii: "a") + 10)
            default: throw JSONError(.invalidEscape, at: self.index)
            }
            self.index += 1
        }
        return unit
    }

    // MARK: Numbers

    private mutating func number(in bytes: Span<UInt8>) throws(JSONError) -> JSONValue {
        let start = self.index
        if let whole = self.wholeNumber(in: bytes) { return .int(whole) }
        self.index = start
        _ = self.skip(UInt8(ascii: "-"), in: bytes)
        if self.isNext(UInt8(ascii: "0"), in: bytes) {
            self.index += 1
        } else {
            try self.skipDigits(ofNumberAt: start, in: bytes)
        }
        if self.isNext(UInt8(ascii: "."), in: bytes) {
            self.index += 1
            try self.skipDigits(ofNumberAt: start, in: bytes)
        }
        if self.isNext(UInt8(ascii: "e"), in: bytes) || self.isNext(UInt8(ascii: "E"), in: bytes) {
            self.index += 1
            if self.isNext(UInt8(ascii: "+"), in: bytes) || self.isNext(UInt8(ascii: "-"), in: bytes) {
                self.index += 1
            }
            try self.skipDigits(ofNumberAt: start, in: bytes)
        }
        let digits = bytes.text(at: start..<self.index)
        if let integer = Int64(digits) { return .int(integer) }
        guard let value = Double(digits), value.isFinite else { throw JSONError(.numberOutOfRange, at: start) }
        return .double(value)
    }

    private mutating func skipDigits(ofNumberAt start: Int, in bytes: Span<UInt8>) throws(JSONError) {
        let first = self.index
        while self.index < bytes.count, bytes[self.index] &- UInt8(ascii: "0") < 10 { self.index += 1 }
        guard self.index > first else {
            throw JSONError(self.index == bytes.count ? .unexpectedEnd : .invalidNumber, at: start)
        }
    }

    // MARK: Bytes

    @inlinable @inline(__always)
    func isNext(_ byte: UInt8, in bytes: Span<UInt8>) -> Bool { self.index < bytes.count && bytes[self.index] == byte }

    /// The byte at the current position.
    private func byte(in bytes: Span<UInt8>) throws(JSONError) -> UInt8 {
        guard self.index < bytes.count else { throw JSONError(.unexpectedEnd, at: bytes.count) }
        return bytes[self.index]
    }

    /// Skips white space. Returns the byte after it, but does not skip that byte.
    private mutating func next(in bytes: Span<UInt8>) throws(JSONError) -> UInt8 {
        self.skipWhiteSpace(in: bytes)
        return try self.byte(in: bytes)
    }

    @usableFromInline mutating func skipWhiteSpace(in bytes: Span<UInt8>) {
        while self.index < bytes.count, Self.isWhiteSpace(bytes[self.index]) { self.index += 1 }
    }

    private static func isWhiteSpace(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x20, 0x09, 0x0a, 0x0d: true
        default: false
        }
    }
}

extension Span<UInt8> {
    /// Decodes a part of the span as UTF-8.
    package func text(at range: Range<Int>) -> String {
        self.extracting(range).withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns the index of the first quotation mark, backslash or byte that is not printable ASCII, or `count` if
    /// there is none.
    ///
    /// Checks eight bytes at a time; see "Determine if a word has a byte less than n" in Anderson's Bit Twiddling
    /// Hacks.
    @inlinable package func endOfPlainText(from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var index = start
        while self.count - index >= 8 {
            // This load is safe, because it checks the bounds. Its name says `unsafe` only because some types have
            // invalid bit patterns, which `UInt64` does not.
            let word = UInt64(littleEndian: self.bytes.unsafeLoadUnaligned(fromByteOffset: index, as: UInt64.self))
            let (quotes, backslashes) = (word ^ ones &* 0x22, word ^ ones &* 0x5c)
            // Set the highest bit of the first byte that is a quotation mark, a backslash or not printable ASCII. That
            // bit stays clear in all earlier bytes.
            let found = (word &- ones &* 0x20) | (quotes &- ones) | (backslashes &- ones) | (word &+ ones) | word
            if found & (ones << 7) != 0 { return index + (found & (ones << 7)).trailingZeroBitCount / 8 }
            index += 8
        }
        while index < self.count, (0x20..<0x7f).contains(self[index]), self[index] != 0x22, self[index] != 0x5c {
            index += 1
        }
        return index
    }
}
