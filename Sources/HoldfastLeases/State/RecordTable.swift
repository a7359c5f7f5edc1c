import HoldfastConsensus

/// A short string that the cluster keeps until a client replaces it, such as the record of a scheduled job.
package struct StoredRecord: Hashable, Sendable {
    package var value: String
    /// The user against whose quota the record counts, which is the one that has created it.
    package var owner: String

    package init(value: String, owner: String) { (self.value, self.owner) = (value, owner) }
}

/// All records. Their keys have the namespace `LeaseNamespace.record`, and do not affect a lease with the same key.
struct RecordTable: Sendable {
    private(set) var byKey: [LeaseKey: StoredRecord] = [:]
    private(set) var usage: UsageTable = .init()

    init() {}

    /// A record counts as one lease of the largest size, so that a quota never keeps a job from recording its result.
    static func usage(of key: LeaseKey) -> Usage {
        Usage(leases: 1, bytes: Usage.bytes(of: key, "") + 2 * LeaseLimits.nameBytes)
    }

    mutating func set(_ key: LeaseKey, to new: StoredRecord?) {
        if let new, self.byKey[key] != nil {
            self.byKey[key]?.value = new.value
        } else if let new {
            self.byKey[key] = new
            self.usage.add(Self.usage(of: key), for: new.owner, model: key.model)
        } else if let old: StoredRecord = self.byKey.removeValue(forKey: key) {
            self.usage.add(.zero - Self.usage(of: key), for: old.owner, model: key.model)
        }
    }

    mutating func removeAll(inModel uuid: String) {
        for key in self.byKey.keys where key.model == uuid { self.set(key, to: nil) }
    }

    func encode(into bytes: inout [UInt8]) {
        bytes.append(varint: UInt64(self.byKey.count))
        for (key, record) in self.byKey.sorted(by: { $0.key < $1.key }) {
            bytes.append(key)
            record.encode(into: &bytes)
        }
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        var previous: LeaseKey?
        for _ in 0..<(try reader.count("records", each: 10, atMost: LeaseLimits.records)) {
            let (key, record): (LeaseKey, StoredRecord) = try (reader.key(), StoredRecord(from: &reader))
            let isValid: Bool = LeaseCommand.replaceRecord(key, previous: nil, with: record).violation == nil
            try reader.require(isValid && previous.map { $0 < key } != false, "record")
            self.set(key, to: record)
            previous = key
        }
    }
}

extension StoredRecord {
    func encode(into bytes: inout [UInt8]) {
        bytes.append(text: self.value)
        bytes.append(text: self.owner)
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        try self.init(value: reader.text("value"), owner: reader.text("owner"))
    }
}

extension LeaseState {
    /// Whether all controllers can apply `LeaseCommand.replaceRecord`.
    package var keepsRecords: Bool { self.formats.logEntry >= 11 }

    mutating func replaceRecord(_ key: LeaseKey, previous: String?, with new: StoredRecord?) -> Decision {
        // Compare the bytes, because equality of strings depends on the version of Unicode.
        guard self.records.byKey[key].map({ Array($0.value.utf8) }) == previous.map({ Array($0.utf8) }) else {
            return .stored(StoredOutcome(.notHeld))
        }
        guard !self.removedModels.contains(key.model) else { return .stored(StoredOutcome(.modelRemoved)) }
        guard previous != nil || self.records.byKey.count < LeaseLimits.records else {
            return .unstored(.invalid("the cluster has \(LeaseLimits.records) records; remove some"))
        }
        self.records.set(key, to: new)
        return .stored(StoredOutcome(.accountChanged))
    }
}

extension FrozenState {
    package func record(_ key: LeaseKey) -> StoredRecord? { self.state.records.byKey[key] }
}
