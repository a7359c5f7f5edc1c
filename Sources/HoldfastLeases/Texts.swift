// The functions in this file compare and hash texts by their UTF-8 bytes. Swift's own comparison follows Unicode rules,
// which can change between versions of Swift. Replicas with different versions could then get different results.

import Glibc
import HoldfastUtilities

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

    /// Compares UTF-8 texts like `String.compareBytes`.
    func compareBytes(with other: UnsafeRawBufferPointer) -> Int {
        guard let left = self.baseAddress, let right = other.baseAddress else { return self.count - other.count }
        let order = memcmp(left, right, Swift.min(self.count, other.count))
        return order == 0 ? self.count - other.count : Int(order)
    }

    func hasPrefix(_ prefix: UnsafeRawBufferPointer) -> Bool {
        self.count >= prefix.count
            && UnsafeRawBufferPointer(rebasing: self[..<prefix.count]).compareBytes(with: prefix) == 0
    }
}

extension StableHash {
    mutating func combine(_ text: String) {
        text.withBytes { self.combine(bytes: $0) }
    }
}

extension Hasher {
    mutating func combine(bytesOf text: String) {
        self.combine(text.utf8.count)
        text.withBytes { self.combine(bytes: $0) }
    }
}

extension Hashable {
    /// The hash for a `HashIndex`. It is different in every process, so clients cannot choose values with the same
    /// hash.
    var indexHash: UInt64 { UInt64(truncatingIfNeeded: self.hashValue) }
}

/// Searches other texts for one fixed text, with one step for each byte that it reads. Uses the "shift-and" algorithm
/// (Baeza-Yates and Gonnet, 1992).
struct TextSearch {
    /// For each byte value, a mask with one bit for each position at which that value occurs in the search text.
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
