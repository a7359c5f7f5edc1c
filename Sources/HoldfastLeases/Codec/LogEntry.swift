import HoldfastConsensus
import HoldfastUtilities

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
        var bytes = [UInt8(ascii: "L"), UInt8(ascii: "B"), self.version]
        bytes.reserveCapacity(64 + 128 * self.operations.count)
        bytes.append(varint: self.clock.milliseconds)
        bytes.append(varint: self.date)
        bytes.append(varint: UInt64(self.durationPercent))
        bytes.append(varint: UInt64(self.operations.count))
        for operation in self.operations { operation.encode(into: &bytes) }
        return bytes
    }

    /// Decodes the payload of a log entry.
    package init(decoding bytes: [UInt8]) throws(LeaseCodecError) {
        guard bytes.count <= Self.mostBytes else { throw LeaseCodecError(.tooLarge, field: "batch", offset: 0) }
        self = try ByteReader.read(bytes) { reader throws(LeaseCodecError) in
            let version = try reader.header("LB", versions: FormatVersion.readableLogEntries, "batch")
            let clock = GlobalTime(milliseconds: try reader.varint("clock"))
            let date = try reader.varint("date")
            let percent = Int(
                try reader.varint("duration percent", atMost: UInt64(LeaseLimits.durationPercent.upperBound))
            )
            try reader.require(LeaseLimits.durationPercent.contains(percent), "duration percent")
            let count = try reader.count(
                "operations",
                each: LeaseOperation.shortestEncoding,
                atMost: Self.mostOperations
            )
            let operations = try [LeaseOperation](count, from: &reader)
            let batch = LeaseBatch(
                clock: clock,
                date: date,
                durationPercent: percent,
                operations: operations,
                version: version
            )
            try reader.require(version >= batch.oldestVersion, "command")
            return batch
        }
    }
}
