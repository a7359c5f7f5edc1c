// The functions in this file compare and hash texts by their UTF-8 bytes. Swift's own comparison follows Unicode rules,
// which can change between versions of Swift. Replicas with different versions could then get different results.

import Glibc

extension String {
    /// Calls `body` with the UTF-8 bytes. Copies them only if they are not stored contiguously.
    @inline(__always)
    borrowing func withBytes<Value>(_ body: (UnsafeRawBufferPointer) -> Value) -> Value {
        if let value = self.utf8.withContiguousStorageIfAvailable({ body(UnsafeRawBufferPointer($0)) }) {
            return value
        }
        return self.copyBytes().withUnsafeBytes { body($0) }
    }

    /// Returns a copy of the UTF-8 bytes. `@inline(never)` avoids reference counting in each call of `withBytes`.
    @inline(never)
    private func copyBytes() -> [UInt8] { Array(self.utf8) }

    func hasSameBytes(as other: String) -> Bool {
        guard self.utf8.count == other.utf8.count else { return false }
        return self.withBytes { left in other.withBytes { right in left.hasSameBytes(as: right) } }
    }

    /// Returns a negative number if the text comes before `other`, a positive number if it comes after it, and 0 if
    /// both are the same.
    func compareBytes(with other: String) -> Int {
        self.withBytes { left in other.withBytes { right in left.compareBytes(with: right) } }
    }
}

extension UnsafeRawBufferPointer {
    @inline(__always)
    func hasSameBytes(as other: UnsafeRawBufferPointer) -> Bool {
        guard self.count == other.count else { return false }
        guard let left = self.baseAddress, let right = other.baseAddress, left != right else { return true }
        return memcmp(left, right, self.count) == 0
    }

    /// Compares UTF-8 texts like `String.compareBytes`, eight bytes at a time.
    func compareBytes(with other: UnsafeRawBufferPointer) -> Int {
        // Two texts that start at the same address differ at most in their length. This case is frequent, because
        // leases with the same model share one string for it.
        if self.baseAddress == other.baseAddress { return self.count - other.count }
        let common = Swift.min(self.count, other.count)
        var offset = 0
        while common - offset >= 8 {
            let word = self.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            let otherWord = other.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            if word != otherWord { return UInt64(bigEndian: word) < UInt64(bigEndian: otherWord) ? -1 : 1 }
            offset += 8
        }
        let (last, otherLast) = (self.partialWord(before: common), other.partialWord(before: common))
        return last == otherLast ? self.count - other.count : last < otherLast ? -1 : 1
    }

    /// Returns the `end % 8` bytes before the offset `end` as a big-endian number.
    @inline(__always)
    func partialWord(before end: Int) -> UInt64 {
        guard end >= 8 else { return self[..<end].reduce(0) { $0 << 8 | UInt64($1) } }
        let word = UInt64(bigEndian: self.loadUnaligned(fromByteOffset: end - 8, as: UInt64.self))
        return word & (1 &<< UInt64(truncatingIfNeeded: 8 * (end & 7)) - 1)
    }

    func hasPrefix(_ prefix: UnsafeRawBufferPointer) -> Bool {
        self.count >= prefix.count
            && UnsafeRawBufferPointer(rebasing: self[..<prefix.count]).compareBytes(with: prefix) == 0
    }
}

/// A 64-bit hash that is the same in every process and on every machine. Use it for values that are stored or must be
/// the same on all replicas, such as fingerprints and checksums.
///
/// Do not use it for hash tables. Clients could choose many texts with the same hash, which would make the tables slow.
/// Use `KeyedHash` there.
package struct StableHash: Hashable, Sendable {
    private var state: UInt64 = 0x9e37_79b9_7f4a_7c15

    package init() {}

    package mutating func combine(_ word: UInt64) {
        let rotated = (self.state << 23) | (self.state >> 41)
        self.state = (rotated ^ word) &* 0xd6e8_feb8_6659_fd93
    }

    /// Adds the bytes and their count to the hash.
    mutating func combine(bytes: UnsafeRawBufferPointer) {
        var offset = 0
        while bytes.count - offset >= 8 {
            self.combine(UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)))
            offset += 8
        }
        self.combine(bytes.partialWord(before: bytes.count))
        self.combine(UInt64(bytes.count))
    }

    package mutating func combine(_ text: String) {
        text.withBytes { self.combine(bytes: $0) }
    }

    package var value: UInt64 {
        var mixed = self.state
        mixed = (mixed ^ (mixed >> 32)) &* 0xd6e8_feb8_6659_fd93
        return mixed ^ (mixed >> 32)
    }
}

/// A fast 64-bit hash for hash tables. It depends on random numbers that are different in every process, so clients
/// cannot choose names or ids with the same hash. Do not store these hashes or send them to other processes.
struct KeyedHash: Sendable {
    private let first: UInt64
    private let second: UInt64

    static let process = KeyedHash()

    private init() {
        // Derive two random numbers from `Hasher`, which has a different random seed in every process.
        var (first, second) = (Hasher(), Hasher())
        first.combine(1)
        second.combine(2)
        self.first = UInt64(truncatingIfNeeded: first.finalize())
        self.second = UInt64(truncatingIfNeeded: second.finalize()) | 1
    }

    /// Returns the hash of an operation's id.
    ///
    /// The hash of an id is that of the first id of its group plus its `offsetInGroup`. So the ids of a group are near each other
    /// in a hash table. Up to 1,024 consecutive ids get the same upper half, so they are in the same part of a `HashIndex`.
    @inline(__always)
    func callAsFunction(_ id: OperationID) -> UInt64 {
        let client = self.mix(self.first ^ id.high, self.second)
        let group = self.mix(client ^ id.low >> 3, self.second)
        let run = self.mix(client ^ id.low >> 10, self.second)
        return run & 0xffff_ffff_0000_0000 | group & 0xffff_fff8 | id.low & 7
    }

    func callAsFunction(_ key: LeaseKey) -> UInt64 { key.name.withBytes { self.hash($0, in: self.prefix(key)) } }

    /// Returns the hash of the namespace and the model of `key`, without its name.
    func group(_ key: LeaseKey) -> UInt64 { self.mix(self.prefix(key).state, self.second) }

    /// The unfinished hash of a key, to which only the namespace and the model have been added. It is computed once and
    /// then used for many keys that differ only in their names.
    struct Prefix: Sendable {
        fileprivate var state: UInt64
    }

    func prefix(_ key: LeaseKey) -> Prefix {
        var state = self.first
        key.namespace.withBytes { self.combine($0, into: &state) }
        key.model.withBytes { self.combine($0, into: &state) }
        return Prefix(state: state)
    }

    /// Returns the hash of a complete key with this name. `prefix` was computed from the key's namespace and model.
    @inline(__always)
    func hash(_ name: UnsafeRawBufferPointer, in prefix: Prefix) -> UInt64 {
        var state = prefix.state
        self.combine(name, into: &state)
        return self.mix(state, self.second)
    }

    @inline(__always)
    private func combine(_ bytes: UnsafeRawBufferPointer, into state: inout UInt64) {
        state ^= UInt64(truncatingIfNeeded: bytes.count)
        var offset = 0
        while bytes.count - offset >= 8 {
            state = self.mix(state ^ bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self), self.second)
            offset += 8
        }
        let last = 0x80 &<< UInt64(truncatingIfNeeded: 8 * (bytes.count & 7)) | bytes.partialWord(before: bytes.count)
        state = self.mix(state ^ last, self.second)
    }

    @inline(__always)
    private func mix(_ left: UInt64, _ right: UInt64) -> UInt64 {
        let product = left.multipliedFullWidth(by: right)
        return product.high ^ product.low ^ (left << 32 | left >> 32)
    }
}

/// Finds a text in other texts, with one step for each of their bytes. Uses "shift-and" (Baeza-Yates and Gonnet, 1992).
struct TextSearch {
    /// For each byte, one bit for each position at which it occurs in the text.
    private var positions = [UInt64](repeating: 0, count: 256)
    private var lastPosition: UInt64 = 0

    /// Returns `nil` for an empty text. Uses only the first `LeaseLimits.searchBytes` bytes.
    init?(_ text: String) {
        guard !text.isEmpty else { return nil }
        for (position, byte) in text.utf8.prefix(LeaseLimits.searchBytes).enumerated() {
            self.lastPosition = 1 << position
            self.positions[Int(byte)] |= self.lastPosition
        }
    }

    func isFound(in text: UnsafeRawBufferPointer) -> Bool {
        var matched: UInt64 = 0
        for byte in text {
            matched = (matched << 1 | 1) & self.positions[Int(byte)]
            if matched & self.lastPosition != 0 { return true }
        }
        return false
    }
}
