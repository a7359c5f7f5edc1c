/// Reads the values that the functions in `ByteWriter.swift` write. Throws an error if those functions cannot have
/// written the data.
///
/// Damaged data is harmless: a wrong length or count cannot make the reader read past the end or allocate too much
/// memory. A reader does not copy the bytes, so use it only while they are valid.
struct ByteReader {
    let bytes: UnsafeRawBufferPointer
    private(set) var offset: Int
    private let end: Int

    /// Calls `body` with a reader of `bytes` from `offset` to `end`, and returns the result of `body`. The result must
    /// not contain the reader or any of its pointers, because they are invalid afterwards.
    static func read<Value>(
        _ bytes: [UInt8],
        from offset: Int = 0,
        to end: Int? = nil,
        _ body: (inout ByteReader) throws(LeaseCodecError) -> Value
    ) throws(LeaseCodecError) -> Value {
        try bytes.withUnsafeBufferPointer { all throws(LeaseCodecError) in
            var reader = ByteReader(bytes: UnsafeRawBufferPointer(all), from: offset, to: end ?? all.count)
            return try body(&reader)
        }
    }

    init(bytes: UnsafeRawBufferPointer, from offset: Int = 0, to end: Int) {
        self.bytes = bytes
        self.end = min(max(end, 0), bytes.count)
        self.offset = min(max(offset, 0), self.end)
    }

    var remaining: Int { self.end - self.offset }

    func error(_ code: LeaseCodecError.Code, _ field: StaticString) -> LeaseCodecError {
        LeaseCodecError(code, field: "\(field)", offset: self.offset)
    }

    func require(_ condition: Bool, _ field: StaticString) throws(LeaseCodecError) {
        guard condition else { throw self.error(.inconsistent, field) }
    }

    // MARK: Numbers

    @inline(__always)
    mutating func byte(_ field: StaticString) throws(LeaseCodecError) -> UInt8 {
        guard self.offset < self.end else { throw self.error(.truncated, field) }
        defer { self.offset += 1 }
        return self.bytes[self.offset]
    }

    mutating func flag(_ field: StaticString) throws(LeaseCodecError) -> Bool {
        switch try self.byte(field) {
        case 0: return false
        case 1: return true
        default: throw self.error(.unknownTag, field)
        }
    }

    @inline(__always)
    mutating func varint(_ field: StaticString, atMost limit: UInt64 = .max) throws(LeaseCodecError) -> UInt64 {
        let first = try self.byte(field)
        let value = first < 0x80 ? UInt64(first) : try self.varint(after: first, field)
        guard value <= limit else { throw self.error(.tooLarge, field) }
        return value
    }

    private mutating func varint(after first: UInt8, _ field: StaticString) throws(LeaseCodecError) -> UInt64 {
        var value = UInt64(first & 0x7f)
        var shift: UInt64 = 7
        while true {
            let byte = try self.byte(field)
            // Each byte contains seven bits of the number. So the first nine bytes contain 63 of its 64 bits, and the
            // tenth byte can be at most 1.
            //
            // A last byte of 0 is also an error, because the same number has a shorter encoding without this byte.
            if shift == 63, byte > 1 { throw self.error(.tooLarge, field) }
            if byte == 0 { throw self.error(.inconsistent, field) }
            value |= UInt64(byte & 0x7f) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
    }

    @inline(__always)
    mutating func word(_ field: StaticString) throws(LeaseCodecError) -> UInt64 {
        guard self.remaining >= 8 else { throw self.error(.truncated, field) }
        defer { self.offset += 8 }
        return UInt64(littleEndian: self.bytes.loadUnaligned(fromByteOffset: self.offset, as: UInt64.self))
    }

    mutating func word32(_ field: StaticString) throws(LeaseCodecError) -> UInt32 {
        guard self.remaining >= 4 else { throw self.error(.truncated, field) }
        defer { self.offset += 4 }
        return UInt32(littleEndian: self.bytes.loadUnaligned(fromByteOffset: self.offset, as: UInt32.self))
    }

    mutating func operationID(_ field: StaticString) throws(LeaseCodecError) -> OperationID {
        OperationID(high: try self.word(field), low: try self.word(field))
    }

    // MARK: Texts

    mutating func text(_ field: StaticString) throws(LeaseCodecError) -> String {
        let count = Int(try self.varint(field, atMost: UInt64([UInt8].longestText)))
        guard self.remaining >= count else { throw self.error(.truncated, field) }
        let bytes = UnsafeRawBufferPointer(rebasing: self.bytes[self.offset..<self.offset + count])
        let text = String(decoding: bytes, as: UTF8.self)
        // `String(decoding:as:)` replaces invalid UTF-8, so the text was valid only if its bytes are unchanged. For raw
        // bytes, this check is much faster than `String(validating:as:)`.
        guard text.withBytes(bytes.hasSameBytes) else { throw self.error(.invalidText, field) }
        self.offset += count
        return text
    }

    mutating func optionalText(_ field: StaticString) throws(LeaseCodecError) -> String? {
        try self.flag(field) ? self.text(field) : nil
    }

    mutating func key() throws(LeaseCodecError) -> LeaseKey {
        try LeaseKey(namespace: self.text("namespace"), model: self.text("model"), name: self.text("lease"))
    }

    mutating func holder() throws(LeaseCodecError) -> Holder { Holder(text: try self.text("holder")) }

    // MARK: Counts, beginning and end

    /// Reads the number of elements that follow. Each element needs at least `size` bytes. Throws an error if the rest
    /// of the data is too short for so many elements.
    mutating func count(_ field: StaticString, each size: Int, atMost limit: Int = .max) throws(LeaseCodecError) -> Int
    {
        let count = try self.varint(field, atMost: UInt64(limit))
        guard count <= UInt64(self.remaining / size) else { throw self.error(.truncated, field) }
        return Int(count)
    }

    /// Reads the beginning of encoded data: the bytes `magic`, which identify the format, and the version of the
    /// format.
    mutating func header(_ magic: StaticString, versions: ClosedRange<UInt8>, _ field: StaticString)
        throws(LeaseCodecError) -> UInt8
    {
        for index in 0..<magic.utf8CodeUnitCount {
            guard try self.byte(field) == magic.utf8Start[index] else { throw self.error(.notRecognised, field) }
        }
        let version = try self.byte(field)
        guard versions.contains(version) else { throw self.error(.unknownVersion, field) }
        return version
    }

    func finish(_ field: StaticString) throws(LeaseCodecError) {
        guard self.remaining == 0 else { throw self.error(.trailingBytes, field) }
    }
}
