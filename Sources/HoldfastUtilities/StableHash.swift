/// A 64-bit hash that is the same in every process and on every machine. Use it for values that are stored or must be
/// the same on all replicas, such as fingerprints and checksums.
///
/// Do not use it for hash tables. Clients could choose many texts with the same hash, which would make the tables slow.
@usableFromInline package struct StableHash: Sendable {
    @usableFromInline var state: UInt64

    @inlinable package init() { self.state = 0x9e37_79b9_7f4a_7c15 }

    @inlinable package mutating func combine(_ word: UInt64) {
        let rotated = (self.state << 23) | (self.state >> 41)
        self.state = (rotated ^ word) &* 0xd6e8_feb8_6659_fd93
    }

    /// Adds the bytes and their count to the hash.
    @inlinable package mutating func combine(bytes: UnsafeRawBufferPointer) {
        var offset = 0
        while bytes.count - offset >= 8 {
            self.combine(UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)))
            offset += 8
        }
        self.combine(Self.lastPartialWord(of: bytes))
        self.combine(UInt64(bytes.count))
    }

    @inlinable package var value: UInt64 {
        var mixed = self.state
        mixed = (mixed ^ (mixed >> 32)) &* 0xd6e8_feb8_6659_fd93
        return mixed ^ (mixed >> 32)
    }

    /// Returns the last `count % 8` bytes as a big-endian number.
    @inlinable static func lastPartialWord(of bytes: UnsafeRawBufferPointer) -> UInt64 {
        guard bytes.count >= 8 else { return bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        let word = UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: bytes.count - 8, as: UInt64.self))
        return word & (1 &<< UInt64(truncatingIfNeeded: 8 * (bytes.count & 7)) - 1)
    }
}
