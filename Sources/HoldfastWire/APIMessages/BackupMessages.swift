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
    /// Nil until the cluster has switched to the formats that include it.
    package var origin: BackupOrigin?
    /// The controller's date, in seconds since 1970. Release 1.0.0-rc.3 sends none.
    package var seconds: UInt64?

    package init(bytes: Int, index: UInt64, term: UInt64, model: String, origin: BackupOrigin?, seconds: UInt64) {
        self.seconds = seconds
        self.bytes = bytes
        self.index = index
        self.term = term
        self.model = model
        self.origin = origin
    }
}

/// Where the state in a backup comes from. Backups store this type, so change it only with their format.
package struct BackupOrigin: Codable, Sendable, Hashable {
    /// Identifies a state among all states of clusters with the same first model.
    package struct Position: Codable, Sendable, Hashable {
        /// Differs between a cluster and those that were restored from it.
        package var cluster: String
        /// The global time, in milliseconds.
        package var time: UInt64

        package init(cluster: String, time: UInt64) { (self.cluster, self.time) = (cluster, time) }
    }

    /// The backup from which a cluster was restored.
    package struct Source: Codable, Sendable, Hashable {
        package var position: Position
        /// When that backup was made, in seconds since 1970.
        package var seconds: UInt64
        /// Whether an operator has opened the restored cluster.
        package var opened: Bool

        package init(position: Position, seconds: UInt64, opened: Bool) {
            (self.position, self.seconds, self.opened) = (position, seconds, opened)
        }
    }

    package var position: Position
    package var members: [MemberAddress]
    package var source: Source?
    /// The authorities that the cluster trusted: for each fingerprint, the start of its validity in seconds since 1970.
    /// Nil if they are unknown, as in the backups of release 1.0.0-rc.3.
    package var authorities: [String: UInt64]?

    package init(position: Position, members: [MemberAddress], source: Source? = nil) {
        (self.position, self.members, self.source) = (position, members, source)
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
