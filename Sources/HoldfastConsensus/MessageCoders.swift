/// Encodes messages.
struct MessageWriter: FieldCoder {
    typealias Failure = Never

    private(set) var bytes: [UInt8] = []

    mutating func reserve(_ count: Int) { self.bytes.reserveCapacity(count) }

    /// Writes a number for the kind of the message, and then its fields.
    mutating func write(_ kind: UInt8, _ message: some CodedFields) {
        self.write(byte: kind)
        var message = message
        message.code(with: &self)
    }

    mutating func write(byte: UInt8) { self.bytes.append(byte) }

    /// Writes seven bits of the number in each byte, the lowest bits first. The highest bit of a byte is 1 if another
    /// byte follows. So numbers below 128 need only one byte.
    private mutating func write(number: UInt64) {
        var rest = number
        while rest >= 0x80 {
            self.bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        self.bytes.append(UInt8(rest))
    }

    mutating func code(_ byte: inout UInt8) { self.write(byte: byte) }
    mutating func code(_ number: inout UInt64) { self.write(number: number) }
    mutating func code(_ number: inout UInt16, _ field: String) { self.write(number: UInt64(number)) }
    mutating func code(_ flag: inout Bool, _ field: String) { self.write(byte: flag ? 1 : 0) }
    mutating func code(_ kind: inout Entry.Kind) { self.write(byte: kind.rawValue) }

    mutating func code(_ bytes: inout [UInt8]) {
        self.write(number: UInt64(bytes.count))
        self.bytes.append(contentsOf: bytes)
    }

    mutating func code(_ text: inout String) {
        self.write(number: UInt64(text.utf8.count))
        self.bytes.append(contentsOf: text.utf8)
    }

    mutating func code(count: Int, atMost limit: Int?, smallest: Int) -> Int {
        self.write(number: UInt64(count))
        return count
    }
}

/// Decodes messages. It never reads past the end of the bytes. Before it allocates an array, it checks that the
/// remaining bytes can contain that many elements.
///
/// It rejects bytes that `MessageWriter` would have written differently, for example a number with unnecessary zero
/// bytes. So each message has exactly one encoding.
struct MessageReader: FieldCoder {
    typealias Failure = MessageCodecError

    private let bytes: [UInt8]
    private let limits: MessageLimits
    private var position = 0

    init(_ bytes: [UInt8], limits: MessageLimits = MessageLimits()) {
        self.bytes = bytes
        self.limits = limits
    }

    var remaining: Int { self.bytes.count - self.position }

    /// Decodes a message. `blank` is a message of the expected type with empty arrays. The result is a copy of `blank`
    /// with the decoded fields.
    mutating func read<Fields: CodedFields>(_ blank: Fields) throws(MessageCodecError) -> Fields {
        var message = blank
        try message.code(with: &self)
        return message
    }

    func finish() throws(MessageCodecError) {
        guard self.remaining == 0 else { throw .trailingBytes(self.remaining) }
    }

    mutating func byte() throws(MessageCodecError) -> UInt8 {
        guard self.position < self.bytes.count else { throw .truncated }
        defer { self.position += 1 }
        return self.bytes[self.position]
    }

    private mutating func number() throws(MessageCodecError) -> UInt64 {
        var value: UInt64 = 0
        for shift in stride(from: UInt64(0), through: 63, by: 7) {
            let byte = try self.byte()
            guard shift < 63 || byte <= 1 else { throw .badField("integer") }
            value |= UInt64(byte & 0x7f) << shift
            if byte & 0x80 == 0 {
                guard shift == 0 || byte != 0 else { throw .badField("integer") }
                return value
            }
        }
        throw .badField("integer")
    }

    private mutating func data() throws(MessageCodecError) -> ArraySlice<UInt8> {
        let count = try self.number()
        guard count <= UInt64(self.remaining) else { throw .truncated }
        defer { self.position += Int(count) }
        return self.bytes[self.position..<self.position + Int(count)]
    }

    mutating func code(_ byte: inout UInt8) throws(MessageCodecError) { byte = try self.byte() }
    mutating func code(_ number: inout UInt64) throws(MessageCodecError) { number = try self.number() }
    mutating func code(_ bytes: inout [UInt8]) throws(MessageCodecError) { bytes = Array(try self.data()) }

    mutating func code(_ number: inout UInt16, _ field: String) throws(MessageCodecError) {
        guard let value = UInt16(exactly: try self.number()) else { throw .badField(field) }
        number = value
    }

    mutating func code(_ flag: inout Bool, _ field: String) throws(MessageCodecError) {
        let byte = try self.byte()
        guard byte <= 1 else { throw .badField(field) }
        flag = byte == 1
    }

    mutating func code(_ text: inout String) throws(MessageCodecError) {
        guard let value = String(validating: try self.data(), as: UTF8.self) else { throw .badField("text") }
        text = value
    }

    mutating func code(_ kind: inout Entry.Kind) throws(MessageCodecError) {
        guard let value = Entry.Kind(rawValue: try self.byte()) else { throw .badField("entry kind") }
        kind = value
    }

    mutating func code(count: Int, atMost limit: Int?, smallest: Int) throws(MessageCodecError) -> Int {
        let limit = limit ?? self.limits.maximumEntries
        let count = try self.number()
        guard count <= UInt64(limit) else { throw .tooManyEntries(Int(clamping: count), limit: limit) }
        guard count <= UInt64(self.remaining / smallest) else { throw .truncated }
        return Int(count)
    }
}
