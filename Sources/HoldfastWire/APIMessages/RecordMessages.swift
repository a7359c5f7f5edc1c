extension API {
    package static let readRecord: APIMethod<RecordName, RecordValue> = .init("Record", "Read")
    package static let replaceRecord: APIMethod<RecordReplacement, ReplacedRecord> = .init("Record", "Replace")
}

package struct RecordName: Codable, Sendable {
    package var name: String

    package init(name: String) { self.name = name }
}

package struct RecordValue: Codable, Sendable {
    /// Nil if the record does not exist.
    package var value: String?

    package init(value: String?) { self.value = value }
}

package struct RecordReplacement: Codable, Sendable {
    package var name: String
    /// The value that the record must have, or nil if it must not exist.
    package var previous: String?
    /// Nil removes the record.
    package var value: String?

    package init(name: String, previous: String?, value: String?) {
        (self.name, self.previous, self.value) = (name, previous, value)
    }
}

package struct ReplacedRecord: Codable, Sendable {
    /// False if the record did not have the previous value.
    package var changed: Bool

    package init(changed: Bool) { self.changed = changed }
}
