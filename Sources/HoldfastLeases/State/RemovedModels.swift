/// The UUIDs of the latest models that were removed.
///
/// A controller checks the model of a claim before the claim is in the log, so the removal can come first. The rules
/// then reject the claim. They cannot require a known model instead, because Juju's controllers use their own UUIDs.
struct RemovedModels: Sendable {
    static let limit = 10_000

    /// Oldest first.
    private(set) var uuids: [String] = []
    private var index: Set<String> = []

    init() {}

    func contains(_ uuid: String) -> Bool { !self.uuids.isEmpty && self.index.contains(uuid) }

    mutating func insert(_ uuid: String) {
        guard AccountTable.isValid(name: uuid), self.index.insert(uuid).inserted else { return }
        self.uuids.append(uuid)
        if self.uuids.count > Self.limit { self.index.remove(self.uuids.removeFirst()) }
    }

    mutating func remove(_ uuid: String) {
        if self.index.remove(uuid) != nil { self.uuids.removeAll { $0 == uuid } }
    }

    func encode(into bytes: inout [UInt8]) {
        bytes.append(varint: UInt64(self.uuids.count))
        for uuid in self.uuids { bytes.append(text: uuid) }
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        let count = try reader.count("removed models", each: 2, atMost: Self.limit)
        for _ in 0..<count { self.insert(try reader.text("removed model")) }
        try reader.require(self.uuids.count == count, "removed models")
    }
}
