/// The first line of a backup. A snapshot of the lease state follows, which has its own version and checksum.
package struct BackupHeader: Sendable, Hashable {
    private static let start = "holdfast-backup 1"

    /// The UUID of the first model of the cluster that was backed up.
    package var model: String
    /// When the backup was made, in seconds since 1970.
    package var seconds: UInt64

    package init(model: String, seconds: UInt64) {
        self.model = model
        self.seconds = seconds
    }

    /// Reads the header at the beginning of a file. Returns nil if the file is not a backup of this format.
    package init?(_ file: some Collection<UInt8>) {
        let words = String(decoding: file.prefix(200).prefix { $0 != 10 }, as: UTF8.self).split(separator: " ")
        guard words.count == 4, words[2].count == 36, let seconds = UInt64(words[3]), seconds < 1 << 32 else {
            return nil
        }
        self.init(model: String(words[2]), seconds: seconds)
        guard file.starts(with: self.line.utf8) else { return nil }
    }

    package var line: String { "\(Self.start) \(self.model) \(self.seconds)\n" }
}
