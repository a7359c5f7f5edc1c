import Utilities

extension LeaseBatch {
    /// The maximum number of operations in one batch.
    ///
    /// With their default settings, controllers write far smaller batches. The only purpose of this limit and
    /// `mostBytes` is to reject damaged data early.
    package static let mostOperations = 65_536
    /// The maximum size of an encoded batch, in bytes.
    package static let mostBytes = 64 << 20

    /// Encodes the batch as the payload of a log entry.
    package func encoded() -> [UInt8] {
        var bytes = [UInt8(ascii: "L"), UInt8(ascii: "B"), FormatVersion.logEntry.written]
        bytes.reserveCapacity(64 + 96 * self.operations.count)
        bytes.append(varint: self.clock.milliseconds)
        bytes.append(varint: self.date)
        bytes.append(varint: UInt64(self.durationPercent))
        bytes.append(varint: UInt64(self.operations.count))
        var writer = OperationWriter()
        for operation in self.operations {
            writer.write(operation, to: &bytes)
            // Only entries that need a newer version get it, so that controllers of the previous release can read all others.
            if operation.kind == .claim, operation.holder?.hasValue == true {
                bytes[2] = max(bytes[2], EncodedBatch.versionWithValues)
            }
            if operation.kind == .account {
                let isSwitch = operation.command.key.name == ClusterRules.recordName
                bytes[2] = max(bytes[2], isSwitch ? EncodedBatch.versionWithRules : EncodedBatch.versionWithAccounts)
            }
        }
        return bytes
    }

    /// Decodes the payload of a log entry.
    package init(decoding bytes: [UInt8]) throws(LeaseCodecError) {
        self = try EncodedBatch.read(bytes) { batch in
            LeaseBatch(
                clock: batch.clock,
                date: batch.date ?? 0,
                durationPercent: batch.durationPercent,
                operations: batch.operations.items.map(batch.operations.operation)
            )
        }
    }
}

/// A batch that was read from the payload of a log entry. The properties have the same meaning as in `LeaseBatch`, but
/// the names and holders of the leases have not been copied.
package struct EncodedBatch {
    static let versionWithValues: UInt8 = 5
    static let versionWithAccounts: UInt8 = 6
    static let versionWithRules: UInt8 = 7

    /// Whether holders can have a value. In entries of earlier versions, such holders are invalid.
    let allowsValues: Bool
    let clock: GlobalTime
    /// Nil if the entry has an earlier version without a date.
    let date: UInt64?
    /// Whether an earlier release has written the entry. Replicas must apply it by the rules of that release, which had no
    /// sessions and no instances.
    var isOld: Bool { self.date == nil }
    /// How many leases can expire with this entry.
    var expiryLimit: Int { self.isOld ? 1_024 : LeaseLimits.expiriesPerBatch }
    let durationPercent: Int
    let operations: EncodedOperations

    /// Reads the payload `bytes` of a log entry and calls `body` with the batch. The batch is valid only during the
    /// call.
    package static func read<Value>(
        _ bytes: [UInt8],
        _ body: (EncodedBatch) -> Value
    ) throws(LeaseCodecError) -> Value {
        guard bytes.count <= LeaseBatch.mostBytes else { throw LeaseCodecError(.tooLarge, field: "batch", offset: 0) }
        return try ByteReader.read(bytes) { reader throws(LeaseCodecError) in body(try EncodedBatch(from: &reader)) }
    }

    private init(from reader: inout ByteReader) throws(LeaseCodecError) {
        let version = try reader.header("LB", .logEntry, "batch")
        self.clock = GlobalTime(milliseconds: try reader.varint("clock"))
        self.allowsValues = version >= Self.versionWithValues
        self.date = version >= 4 ? try reader.varint("date") : nil
        let percent = Int(
            try reader.varint("duration percent", atMost: UInt64(LeaseLimits.durationPercent.upperBound))
        )
        try reader.require(LeaseLimits.durationPercent.contains(percent), "duration percent")
        self.durationPercent = percent
        let count = try reader.count(
            "operations",
            each: OperationEncoding.shortest,
            atMost: LeaseBatch.mostOperations
        )
        self.operations = try EncodedOperations(count, from: &reader)
        if version < Self.versionWithAccounts, self.operations.items.contains(where: { $0.kind == .account }) {
            throw reader.error(.unknownTag, "operation")
        }
        try reader.finish("batch")
    }
}
