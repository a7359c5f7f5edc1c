/// A stored record, and the version that a write must name to replace it.
package struct VersionedText: Sendable, Equatable {
    package let text: String
    package let version: String

    package init(_ text: String, version: String) { (self.text, self.version) = (text, version) }
}

/// Keeps the records of scheduled jobs. Thread-safe.
package protocol JobRecordStore: Sendable {
    /// Returns nil if there is no such record. The result may be outdated.
    func readRecord(_ name: String) async throws -> VersionedText?

    /// Stores up to 511 bytes, and returns true, if the record has this version. Nil stands for a missing record.
    /// After false or an error, the write may still have taken effect.
    func writeRecord(_ text: String, to name: String, replacing version: String?) async throws -> Bool
}
