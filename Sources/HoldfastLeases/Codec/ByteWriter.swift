/// Functions that append one value to encoded data. All lease formats consist of such values: integers of fixed size,
/// integers of variable length (LEB128 in the shortest form), and UTF-8 texts with their length before them.
extension [UInt8] {
    /// The longest text that can be encoded, in bytes.
    ///
    /// Names must be shorter than this; see `LeaseLimits.nameBytes`. An operation with a name that is too long can
    /// still be written to a log entry. When replicas apply the entry, this operation gets the result `invalid`.
    static let longestText = 1_024

    @inline(__always)
    mutating func append(varint value: UInt64) {
        if value < 0x80 { self.append(UInt8(value)) } else { self.append(longVarint: value) }
    }

    /// Appends a number that needs several bytes. Builds them in a temporary buffer first, because one append of
    /// several bytes is faster than several appends.
    private mutating func append(longVarint value: UInt64) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 10) { bytes in
            var (rest, last) = (value, 0)
            while rest >= 0x80 {
                bytes[last] = UInt8(truncatingIfNeeded: rest) | 0x80
                rest >>= 7
                last += 1
            }
            bytes[last] = UInt8(rest)
            self.append(contentsOf: UnsafeBufferPointer(rebasing: bytes[...last]))
        }
    }

    mutating func append(word: UInt64) {
        Swift.withUnsafeBytes(of: word.littleEndian) { self.append(contentsOf: $0) }
    }

    mutating func append(word32: UInt32) {
        Swift.withUnsafeBytes(of: word32.littleEndian) { self.append(contentsOf: $0) }
    }

    mutating func append(_ id: OperationID) {
        self.append(word: id.high)
        self.append(word: id.low)
    }

    mutating func append(text: String) {
        guard text.utf8.count <= Self.longestText else { return self.append(text: text.cutToLongestText) }
        text.withBytes { self.append(text: $0) }
    }

    /// Appends a text of at most `longestText` bytes.
    mutating func append(text bytes: UnsafeRawBufferPointer) {
        self.append(varint: UInt64(bytes.count))
        self.append(contentsOf: bytes)
    }

    mutating func append(optionalText text: String?) {
        self.append(flag: text != nil)
        if let text { self.append(text: text) }
    }

    mutating func append(_ key: LeaseKey) {
        self.append(text: key.namespace)
        self.append(text: key.model)
        self.append(text: key.name)
    }

    mutating func append(flag: Bool) { self.append(flag ? 1 : 0) }
}

extension String {
    /// Returns this text, or only its beginning if it has more than `longestText` bytes. The result is always valid
    /// UTF-8.
    ///
    /// A shortened name is still longer than `LeaseLimits.nameBytes`. So replicas reject it as invalid, and cannot
    /// mistake it for the name of another lease, holder or pin.
    fileprivate var cutToLongestText: String {
        guard self.utf8.count > [UInt8].longestText else { return self }
        return self.withBytes { bytes in
            var count = [UInt8].longestText
            while bytes[count] & 0xc0 == 0x80 { count -= 1 }
            return String(decoding: bytes[..<count], as: UTF8.self)
        }
    }
}
