/// Limits for operations and for the replicated state. Every replica checks them when it applies a log entry.
package enum LeaseLimits {
    /// The maximum length of the parameter `search` of `Lease.List`, in bytes.
    package static let searchBytes = 64
    /// The maximum length of a name, in bytes of UTF-8. This limit applies to namespaces, models, leases, holders, and
    /// entities that pin a lease.
    package static let nameBytes = 512
    /// The durations that a client can request for a lease, in milliseconds: from 2 seconds to 24 hours.
    package static let durationMilliseconds: ClosedRange<UInt64> = 2_000...Self.longest
    /// The longest duration of a lease, in milliseconds. During an overload, extensions can get more than the requested
    /// duration, but never more than this.
    package static let longest: UInt64 = 86_400_000
    /// The allowed values of `LeaseBatch.durationPercent`, which is the duration to grant for extensions, in percent of
    /// the requested duration.
    package static let durationPercent: ClosedRange<Int> = 100...1_000
    /// How far an operation's deadline, `LeaseOperation.notAfter`, can be ahead of global time, in milliseconds. Do not
    /// raise this above half an hour, which is the most that `DeduplicationTable` supports.
    package static let notAfterHorizonMilliseconds: UInt64 = 120_000
    /// How long the result of an operation is stored after the operation's `notAfter`, in milliseconds. During this
    /// time, a `LeaseCommand.resolve` can find out for certain whether the operation was applied.
    package static let resolveWindowMilliseconds: UInt64 = 10_000
    /// The maximum number of operation results that the replicated state stores. Each result needs 16 to 32 bytes and
    /// one index entry.
    ///
    /// When this many results are stored, new operations are rejected. Claims are already rejected when three quarters
    /// of the space are in use, and extensions at fifteen sixteenths. This leaves space for more urgent operations.
    /// Before any of these limits is reached, the leader rejects operations of the accounts that use the most space.
    package static let storedResults = 1 << 22
    /// How long operations can still be rejected after the table of stored results was full, in milliseconds. This
    /// happens even if the table has space again; `DeduplicationTable.reject` explains why.
    static let rejectionMilliseconds: UInt64 = 20_000
    /// The maximum number of held leases in a cluster.
    package static let heldLeases = 2_000_000
    /// The default limit for `LeaseState.bytes`. Only the leader checks it, before it accepts an operation.
    package static let defaultStateBytes = 256 << 20
    /// The maximum number of pins in a cluster.
    package static let pins = 100_000
    package static let pinsPerKey = 256
    package static let accounts = 10_000
    /// The maximum number of records in a cluster.
    package static let records: Int = 100_000
    /// The maximum number of leases that expire when one log entry is applied, so that no entry takes long to apply. If
    /// more leases must expire, the others follow with the next entries.
    package static let expiriesPerBatch = 8_192
    /// How many changes of leases the replicated state stores, for all leases together.
    package static let historyEntries = 2_000
    package static let candidatesPerLease = 1_000
    /// The maximum number of candidates for all leases together.
    package static let candidates = 200_000
    /// The longest time that a standby stays a candidate after the current holder has lost or released the lease, in
    /// milliseconds. With this limit, a standby that was killed blocks the lease only briefly.
    package static let standbyGrantMilliseconds: UInt64 = 4_000
    /// The highest priority of a candidate.
    package static let highestPriority: UInt8 = 100

    // MARK: Checks

    // Each function returns a message about the first rule that its argument violates, or nil if it violates none.

    /// Checks a name, which must have 1 to 512 bytes and no control characters.
    package static func violation(of text: String, as field: String) -> String? {
        text.withBytes { self.violation(of: $0, as: field) }
    }

    static func violation(of text: UnsafeRawBufferPointer, as field: String) -> String? {
        if text.isEmpty { return "\(field) is empty" }
        if text.count > Self.nameBytes {
            return "\(field) is \(text.count) bytes long, at most \(Self.nameBytes) are allowed"
        }
        return text.hasControlCharacter ? "\(field) contains a control character" : nil
    }

    /// Checks a holder. Its name, its instance and its value must each follow the rules for names. Together they can
    /// have at most 512 bytes.
    static func violation(of holder: Holder) -> String? { holder.text.withBytes { self.violation(ofHolder: $0) } }

    private static func violation(ofHolder text: UnsafeRawBufferPointer) -> String? {
        if let end = text.firstIndex(of: Holder.valueSeparator) {
            guard text.count <= Self.nameBytes else {
                return
                    "holder, instance and value are longer than \(Self.nameBytes) bytes together; use a shorter value"
            }
            return self.violation(ofHolder: Holder.identity(in: text))
                ?? self.violation(of: UnsafeRawBufferPointer(rebasing: text[(end + 1)...]), as: "value")
        }
        guard text.count <= Self.nameBytes, let end = text.firstIndex(of: Holder.separator) else {
            return self.violation(of: text, as: "holder")
        }
        return self.violation(of: UnsafeRawBufferPointer(rebasing: text[..<end]), as: "holder")
            ?? self.violation(of: UnsafeRawBufferPointer(rebasing: text[(end + 1)...]), as: "instance")
    }

    package static func violation(of key: LeaseKey) -> String? {
        self.violation(of: key.namespace, as: "namespace") ?? self.violation(of: key.model, as: "model")
            ?? self.violation(of: key.name, as: "lease")
    }

    package static func violation(ofDuration milliseconds: UInt64) -> String? {
        let range = Self.durationMilliseconds
        if range.contains(milliseconds) { return nil }
        return milliseconds < range.lowerBound
            ? "duration of \(milliseconds) ms is under \(range.lowerBound) ms"
            : "duration of \(milliseconds) ms is over \(range.upperBound) ms (24 hours)"
    }
}

extension UnsafeRawBufferPointer {
    /// Whether this UTF-8 text contains a control character (C0, DEL or C1). Such names would break terminals and logs.
    var hasControlCharacter: Bool {
        // First check eight bytes at a time, which is fast. The last eight bytes are checked separately, in case
        // the length is not a multiple of eight.
        func isPlain(at offset: Int) -> Bool {
            Self.isPlain(self.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        if self.count >= 8, isPlain(at: self.count - 8), (0..<self.count / 8).allSatisfy({ isPlain(at: 8 * $0) }) {
            return false
        }
        var previous: UInt8 = 0
        for byte in self {
            if byte < 0x20 || byte == 0x7f || (previous == 0xc2 && (0x80...0x9f).contains(byte)) { return true }
            previous = byte
        }
        return false
    }

    /// Whether none of the eight bytes in `word` can be part of a control character. This check is fast, but it also
    /// returns false for some texts without control characters, for example because of a "©".
    private static func isPlain(_ word: UInt64) -> Bool {
        let ones: UInt64 = 0x0101_0101_0101_0101
        let high: UInt64 = 0x8080_8080_8080_8080
        func hasZero(_ word: UInt64) -> UInt64 { (word &- ones) & ~word & high }
        let below = (word &- ones &* 0x20) & ~word & high
        return below | hasZero(word ^ ones &* 0x7f) | hasZero(word ^ ones &* 0xc2) == 0
    }
}
