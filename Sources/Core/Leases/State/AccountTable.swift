/// The accounts in the replicated state. Only the API server interprets their records.
package struct AccountTable: Sendable, Hashable, Codable {
    /// How often the accounts were changed.
    package internal(set) var version: UInt64 = 0
    /// The record of each account, by the account's name. Both are ASCII.
    package internal(set) var records: [String: String] = [:]

    package init() {}

    /// Returns the operation that sets or removes a record. The operation has no effect if another one changes the accounts
    /// first. Its result is then `notHeld`.
    package func operation(_ id: OperationID, setting name: String, to record: String?) -> LeaseOperation {
        LeaseOperation(
            id: id,
            notAfter: .zero,
            command: .account(LeaseKey(namespace: "account", model: "cluster", name: name), record: record),
            token: FencingToken(self.version + 1)
        )
    }

    /// Whether a record can be set. The one for `ClusterRules` does not count against the limit.
    package func hasSpace(for name: String) -> Bool {
        let count = self.records.count - (self.records[ClusterRules.recordName] == nil ? 0 : 1)
        return count < LeaseLimits.accounts || self.records[name] != nil || name == ClusterRules.recordName
    }

    /// Applies a `LeaseCommand.account`. `version` is the token of its operation.
    mutating func set(_ name: String, to record: String?, version: UInt64) -> Bool {
        guard version == self.version + 1, Self.isValid(name), record.map(Self.isValid) ?? true,
            record == nil || self.hasSpace(for: name)
        else { return false }
        self.version = version
        self.records[name] = record
        return true
    }

    /// Only ASCII is allowed, because the comparison of other strings can differ between versions of Swift.
    static func isValid(_ text: String) -> Bool { text.utf8.allSatisfy { $0 < 0x80 } }
}
