extension API {
    package static let createBackup = APIMethod<BackupRequest, CreatedBackup>("Backup", "Create")
    package static let readBackup = APIMethod<BackupPosition, BackupPart>("Backup", "Read")
}

package struct BackupRequest: Codable, Sendable, Hashable {
    /// If true, the controller creates the backup from its own state and Raft log, without contacting the leader.
    package var local: Bool?

    package init(local: Bool? = nil) {
        self.local = local
    }
}

package struct CreatedBackup: Codable, Sendable, Hashable {
    package var bytes: Int
    /// The index of the last Raft log entry that the backup includes.
    package var index: UInt64
    package var term: UInt64
    /// The UUID of the cluster's first model.
    package var model: String

    package init(bytes: Int, index: UInt64, term: UInt64, model: String) {
        self.bytes = bytes
        self.index = index
        self.term = term
        self.model = model
    }
}

package struct BackupPosition: Codable, Sendable, Hashable {
    package var offset: Int?

    package init(offset: Int? = nil) {
        self.offset = offset
    }
}

package struct BackupPart: Codable, Sendable, Hashable {
    /// One part of the backup's bytes, encoded in Base64.
    package var data: String

    package init(data: String) {
        self.data = data
    }
}
