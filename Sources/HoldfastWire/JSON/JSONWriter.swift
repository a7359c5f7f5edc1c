import HoldfastUtilities
package import NIOCore

/// Appends JSON text to a `ByteBuffer`. To get a writer, call `ByteBuffer.writeJSON(with:)`.
///
/// The writer collects small pieces of text and appends them together, because each change of a `ByteBuffer` takes
/// longer than copying a few bytes.
@usableFromInline package struct JSONWriter: ~Copyable {
    /// The buffer on which `writeJSON(with:)` was called. Like `pending`, it is valid only during that call.
    fileprivate let buffer: UnsafeMutablePointer<ByteBuffer>
    /// Temporary storage for small pieces of text. Its first `pendingCount` bytes have not been appended to `buffer`
    /// yet.
    @usableFromInline let pending: UnsafeMutableRawBufferPointer
    @usableFromInline var pendingCount = 0

    /// The position in the buffer at which the next byte is written.
    package var writerIndex: Int { self.buffer.pointee.writerIndex + self.pendingCount }

    // MARK: Text that is JSON already

    @inlinable @inline(__always)
    package mutating func writeBytes(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count <= self.pending.count - self.pendingCount else { return self.flush(appending: bytes) }
        guard let source = bytes.baseAddress, let start = self.pending.baseAddress else { return }
        (start + self.pendingCount).copyMemory(from: source, byteCount: bytes.count)
        self.pendingCount += bytes.count
    }

    @inlinable @inline(__always)
    package mutating func writeStaticString(_ text: StaticString) {
        self.writeBytes(UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    package mutating func writeString(_ text: consuming String) {
        text.withUTF8 { self.writeBytes(UnsafeRawBufferPointer($0)) }
    }

    @usableFromInline mutating func flush(appending bytes: UnsafeRawBufferPointer) {
        self.buffer.pointee.writeBytes(UnsafeRawBufferPointer(rebasing: self.pending[..<self.pendingCount]))
        self.pendingCount = 0
        if !bytes.isEmpty { self.buffer.pointee.writeBytes(bytes) }
    }

    // MARK: Values

    /// Appends `value` as JSON without white space. Infinite numbers and NaN are written as `null`.
    package mutating func writeJSON(_ value: JSONValue) {
        switch value {
        case .null: self.writeStaticString("null")
        case .bool(true): self.writeStaticString("true")
        case .bool(false): self.writeStaticString("false")
        case .int(let number): self.writeDecimal(number)
        case .double(let number): self.writeJSON(number)
        case .string(let text): self.writeJSON(text)
        case .array(let elements):
            self.writeStaticString("[")
            var isFirst = true
            for element in elements {
                if !isFirst { self.writeStaticString(",") }
                isFirst = false
                self.writeJSON(element)
            }
            self.writeStaticString("]")
        case .object(let object): self.writeJSON(object)
        }
    }

    package mutating func writeJSON(_ object: JSONObject) {
        self.writeStaticString("{")
        var isFirst = true
        for member in object.members {
            if !isFirst { self.writeStaticString(",") }
            isFirst = false
            self.writeJSON(member.key)
            self.writeStaticString(":")
            self.writeJSON(member.value)
        }
        self.writeStaticString("}")
    }

    /// Appends `text` as a JSON string. Only quotation marks, backslashes and control characters below U+0020 are
    /// escaped.
    package mutating func writeJSON(_ text: String) {
        self.writeStaticString("\"")
        var text = text
        text.withUTF8 { bytes in
            var start = 0
            var index = bytes.span.endOfPlainText(from: 0)
            while index < bytes.count {
                if Self.mustEscape(bytes[index]) {
                    self.writeBytes(UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(bytes)[start..<index]))
                    self.writeEscape(of: bytes[index])
                    start = index + 1
                }
                index += 1
            }
            self.writeBytes(UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(bytes)[start...]))
        }
        self.writeStaticString("\"")
    }

    private static func mustEscape(_ byte: UInt8) -> Bool {
        byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
    }

    private mutating func writeEscape(of byte: UInt8) {
        self.writeStaticString("\\")
        switch byte {
        case 0x08: self.writeStaticString("b")
        case 0x09: self.writeStaticString("t")
        case 0x0a: self.writeStaticString("n")
        case 0x0c: self.writeStaticString("f")
        case 0x0d: self.writeStaticString("r")
        case 0..<0x20: self.writeString("u00" + Hexadecimal.text([byte]))
        default: self.writeString(String(Unicode.Scalar(byte)))
        }
    }

    private mutating func writeJSON(_ number: Double) {
        guard number.isFinite else {
            self.writeStaticString("null")
            return
        }
        self.writeString(number.description)
    }

    /// Appends the decimal digits of `number` without creating a string.
    @inlinable package mutating func writeDecimal(_ number: some FixedWidthInteger & SignedInteger) {
        if number < 0 { self.writeStaticString("-") }
        self.writeDecimal(UInt64(number.magnitude))
    }

    /// Appends the decimal digits of `number` without creating a string.
    @inlinable @inline(__always)
    package mutating func writeDecimal(_ number: UInt64) {
        guard number < 10 else { return self.writeLongDecimal(number) }
        withUnsafeBytes(of: UInt8(ascii: "0") + UInt8(number)) { self.writeBytes($0) }
    }

    @usableFromInline mutating func writeLongDecimal(_ number: UInt64) {
        guard number >= 100_000_000 else { return self.writeDigits(of: number, withLeadingZeros: false) }
        self.writeDecimal(number / 100_000_000)
        self.writeDigits(of: number % 100_000_000, withLeadingZeros: true)
    }

    /// Appends a number with at most eight digits.
    @inline(__always)
    private mutating func writeDigits(of number: UInt64, withLeadingZeros: Bool) {
        // Compute all eight digits in one integer. First split the number into two groups of four digits, then into
        // four groups of two, and then into single digits. The leading group is always in the lowest bits. To divide
        // all groups at once (by 100, and then by 10), multiply by a constant and shift.
        let fours = (number / 10_000) | (number % 10_000) << 32
        let hundreds = (fours &* 10_486) >> 20 & 0x0000_007f_0000_007f
        let twos = hundreds | (fours &- 100 &* hundreds) << 16
        let tens = (twos &* 103) >> 10 & 0x000f_000f_000f_000f
        let digits = tens | (twos &- 10 &* tens) << 8
        let skipped = withLeadingZeros ? 0 : min(digits.trailingZeroBitCount / 8, 7)
        let text = (digits | 0x3030_3030_3030_3030) &>> (8 * skipped)
        if self.pending.count - self.pendingCount < 8 { self.flush(appending: .init(start: nil, count: 0)) }
        self.pending.storeBytes(of: text.littleEndian, toByteOffset: self.pendingCount, as: UInt64.self)
        self.pendingCount += 8 - skipped
    }
}

extension ByteBuffer {
    /// Appends the text that `body` writes.
    package mutating func writeJSON(with body: (inout JSONWriter) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: 1_024, alignment: 1) { pending in
            withUnsafeMutablePointer(to: &self) { buffer in
                var writer = JSONWriter(buffer: buffer, pending: pending)
                body(&writer)
                writer.flush(appending: UnsafeRawBufferPointer(start: nil, count: 0))
            }
        }
    }

    /// Appends `value` as JSON without white space.
    package mutating func writeJSON(_ value: JSONValue) { self.writeJSON { $0.writeJSON(value) } }
}
