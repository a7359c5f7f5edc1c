/// Writes bytes and numbers as lower-case hexadecimal digits, with leading zeros.
@usableFromInline package enum Hexadecimal {
    /// Returns two digits for each byte.
    package static func text(_ bytes: some Sequence<UInt8>) -> String {
        String(decoding: bytes.flatMap { [Self.digit($0 >> 4), Self.digit($0)] }, as: UTF8.self)
    }

    /// Returns the digits of `byteCount` bytes from the system's secure generator of random numbers.
    package static func random(byteCount: Int) -> String {
        Self.text((0..<byteCount).map { _ in UInt8.random(in: .min ... .max) })
    }

    /// Writes the 32 digits of a number with 128 bits to the beginning of `buffer`, without allocating memory.
    @inlinable package static func write(high: UInt64, low: UInt64, to buffer: UnsafeMutableBufferPointer<UInt8>) {
        for position in 0..<16 {
            let shift = UInt64(truncatingIfNeeded: 60 - 4 * position)
            buffer[position] = Self.digit(UInt8(truncatingIfNeeded: high &>> shift))
            buffer[position + 16] = Self.digit(UInt8(truncatingIfNeeded: low &>> shift))
        }
    }

    /// Returns the ASCII digit for the lower four bits of `byte`.
    @inlinable package static func digit(_ byte: UInt8) -> UInt8 {
        ("0123456789abcdef" as StaticString).utf8Start[Int(byte & 15)]
    }
}
