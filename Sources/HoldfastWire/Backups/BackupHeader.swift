/// Describes the state in a backup.
package struct BackupHeader: Codable, Sendable, Hashable {
    /// The UUID of the first model of the cluster that was backed up.
    package var model: String
    /// When the backup was made, in seconds since 1970.
    package var seconds: UInt64
    /// Nil in the format of version 1.
    package var origin: BackupOrigin?

    package init(model: String, seconds: UInt64, origin: BackupOrigin?) {
        (self.model, self.seconds, self.origin) = (model, seconds, origin)
    }

    /// Returns what `old` is, if replacing it by this backup could lose something.
    ///
    /// - Parameter isCurrent: whether this backup has the current state of a cluster with a leader. Otherwise its date
    ///   says nothing about the age of its state.
    package func objection(toReplacing old: BackupHeader, isCurrent: Bool) -> String? {
        let (foreign, newer) = ("the backup of another cluster", "a newer backup")
        guard old.model == self.model else { return foreign }
        guard let oldPosition = old.origin?.position else {
            guard isCurrent else { return "a backup that may be newer" }
            if self.origin?.source?.opened == false { return foreign }
            return old.seconds <= self.origin?.source?.seconds ?? self.seconds ? nil : newer
        }
        // A cluster never returns to the format of version 1.
        guard let origin = self.origin else { return newer }
        // A restored cluster continues the backup that it came from, unless it was restored only for practice.
        let continued = [origin.position] + (origin.source.map { $0.opened ? [$0.position] : [] } ?? [])
        guard let position = continued.first(where: { $0.cluster == oldPosition.cluster }) else { return foreign }
        return oldPosition.time <= position.time ? nil : newer
    }
}
