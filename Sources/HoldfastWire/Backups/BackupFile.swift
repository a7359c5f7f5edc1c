package import FoundationEssentials
import Glibc
import HoldfastUtilities

/// The contents of a backup: a line of text with the header, and then a snapshot of the lease state.
///
///     holdfast-backup 2 CHECKSUM HEADER-AS-JSON
///     holdfast-backup 1 MODEL SECONDS
///
/// The checksum covers the header and the snapshot. Version 1 is for clusters that have not switched their formats yet,
/// so that the previous release can restore their backups.
package struct BackupFile: Sendable {
    package static let largest = 1 << 30
    private static let longestLine = 64 << 10
    private static let magic = "holdfast-backup"

    package var header: BackupHeader
    package let snapshot: Data

    package init(header: BackupHeader, snapshot: Data) { (self.header, self.snapshot) = (header, snapshot) }

    /// Checks the contents of a file, without copying the snapshot.
    ///
    /// - Parameter name: the file's name in errors.
    package init(decoding file: Data, name: String) throws(BackupError) {
        guard file.count <= Self.largest, let line = Self.firstLine(of: file) else {
            throw BackupError("\(name) is not a backup: name a file that 'holdfast backup' has written")
        }
        guard line.version <= 2 else {
            throw BackupError("\(name) has a newer format: restore it with the release that wrote it")
        }
        let snapshot = file.dropFirst(line.byteCount)
        guard let header = line.header, line.version == 1 || line.first == Self.checksum(line.second, snapshot) else {
            throw BackupError("\(name) is damaged or incomplete: use another backup")
        }
        self.init(header: header, snapshot: snapshot)
    }

    package func encoded() throws -> Data {
        guard self.header.origin != nil else {
            return Data("\(Self.magic) 1 \(self.header.model) \(self.header.seconds)\n".utf8) + self.snapshot
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let json = try encoder.encode(self.header)
        return Data("\(Self.magic) 2 \(Self.checksum(json, self.snapshot)) ".utf8) + json + [10] + self.snapshot
    }

    private static func checksum(_ header: Data, _ snapshot: Data) -> String {
        var hash = StableHash()
        for part in [header, snapshot] { part.withUnsafeBytes { hash.combine(bytes: $0) } }
        return String(hash.value, radix: 16)
    }

    /// The first line of a backup, with the two fields after its version.
    private struct Line {
        let version: UInt8
        let first: String
        let second: Data
        /// Includes the line break.
        let byteCount: Int

        var header: BackupHeader? {
            let header =
                self.version == 1
                ? UInt64(String(decoding: self.second, as: UTF8.self)).map {
                    BackupHeader(model: self.first, seconds: $0, origin: nil)
                }
                : try? JSONDecoder().decode(BackupHeader.self, from: self.second)
            guard let header, header.model.count == 36, header.seconds < 1 << 32 else { return nil }
            return header
        }
    }

    private static func firstLine(of file: Data) -> Line? {
        guard let end = file.prefix(Self.longestLine).firstIndex(of: 10) else { return nil }
        let fields = file[..<end].split(separator: UInt8(ascii: " "), maxSplits: 3, omittingEmptySubsequences: false)
        let words = fields.map { String(decoding: $0, as: UTF8.self) }
        guard words.count == 4, words[0] == Self.magic, let version = UInt8(words[1]), version > 0 else { return nil }
        return Line(version: version, first: words[2], second: fields[3], byteCount: end - file.startIndex + 1)
    }
}

// MARK: Files

extension BackupFile {
    /// What `saveLosingNothing` has done about an existing file. Each reason says what that file contains.
    package enum Placement: Sendable, Hashable {
        /// There was nothing to lose.
        case replaced
        case keptOldFile(as: String, reason: String)
        /// The file has nothing to do with this cluster, so it is unchanged.
        case savedBeside(as: String, reason: String)
    }

    /// Whether `path` names a file that is not empty. Throws if it names anything but a regular file.
    @discardableResult
    package static func hasContents(at path: String) throws(BackupError) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else {
            if errno == ENOENT { return false }
            throw BackupError("cannot write \(path): \(String(cString: strerror(errno)))")
        }
        guard status.st_mode & S_IFMT == S_IFREG else {
            throw BackupError("\(path) is not a regular file: choose another")
        }
        return status.st_size > 0
    }

    /// Returns the header of the backup at `path`, or nil if there is nothing to lose. Throws for any other file.
    @discardableResult
    package static func existingHeader(at path: String) throws(BackupError) -> BackupHeader? {
        guard try Self.hasContents(at: path) else { return nil }
        guard let file = Self.map(path) else {
            throw BackupError("\(path) exists and cannot be read: check its permissions, or choose another file")
        }
        guard let header = Self.firstLine(of: file)?.header else {
            throw BackupError("\(path) exists and is not a backup that this release can read: choose another file")
        }
        return header
    }

    /// Writes the backup, and returns when it is on the disk. After an error, an existing file is unchanged. Blocks the
    /// calling thread.
    ///
    /// - Parameter objection: returns what an existing backup is, if it must not be replaced.
    package func save(to path: String, unless objection: (BackupHeader) -> String?) throws(BackupError) {
        let lock: Int32 = try Self.lockDirectory(of: path)
        defer { close(lock) }
        if let reason = try Self.existingHeader(at: path).flatMap(objection) {
            throw BackupError(
                "\(path) contains \(reason), so it was not replaced: choose another file, or move it away"
            )
        }
        try self.write(to: path)
    }

    /// Like `save`, but never refuses the backup of a running cluster. A file that it cannot safely replace survives.
    ///
    /// - Parameter now: becomes part of the name of a second file.
    package func saveLosingNothing(to path: String, now: Date) throws(BackupError) -> Placement {
        let lock: Int32 = try Self.lockDirectory(of: path)
        defer { close(lock) }
        var doubt: String?
        if try Self.hasContents(at: path) {
            let contents: Data = Self.map(path) ?? Data()
            let old: BackupHeader? = Self.firstLine(of: contents)?.header
            guard contents.starts(with: Self.magic.utf8), old == nil || old?.model == self.header.model else {
                let other: String = Self.unusedName("\(path).new", now: now)
                try self.write(to: other)
                let reason: String = old == nil ? "no readable backup" : "the backup of an unrelated cluster"
                return .savedBeside(as: other, reason: reason)
            }
            doubt = "a backup that this release cannot read"
            if let old { doubt = self.header.objection(toReplacing: old, isCurrent: true) }
        }
        guard let doubt, let target: String = Self.target(of: path)?.path else {
            try self.write(to: path)
            return .replaced
        }
        let kept: String = Self.unusedName("\(target).old", now: now)
        guard rename(target, kept) == 0 else {
            throw BackupError("cannot rename \(path): \(String(cString: strerror(errno)))")
        }
        do { try self.write(to: path) } catch {
            rename(kept, target)
            throw error
        }
        return .keptOldFile(as: kept, reason: doubt)
    }

    /// Waits until no other command saves a backup in the file's directory. The lock ends when the result is closed.
    private static func lockDirectory(of path: String) throws(BackupError) -> Int32 {
        try Self.hasContents(at: path)
        let directory: Int32 = open(Self.target(of: path)?.deletingLastPathComponent().path ?? "", O_RDONLY | O_CLOEXEC)
        flock(directory, LOCK_EX)
        return directory
    }

    /// Appends the date to `stem`, or a later one if that name is in use.
    private static func unusedName(_ stem: String, now: Date) -> String {
        let name: String =
            "\(stem)-\(Date.ISO8601FormatStyle(dateSeparator: .omitted, timeSeparator: .omitted).format(now))"
        var status = stat()
        return lstat(name, &status) == 0 ? Self.unusedName(stem, now: now + 1) : name
    }

    private func write(to path: String) throws(BackupError) {
        let failure = BackupError("cannot write \(path): check its directory, the free space and the permissions")
        guard let target = Self.target(of: path) else { throw failure }
        umask(0o077)
        // An atomic write synchronizes the new file before it renames it.
        do { try self.encoded().write(to: target, options: .atomic) } catch { throw failure }
        chmod(target.path, 0o600)
        let directory = open(target.deletingLastPathComponent().path, O_RDONLY | O_CLOEXEC)
        defer { close(directory) }
        guard fsync(directory) == 0 else {
            throw BackupError("cannot write \(path) to the disk: \(String(cString: strerror(errno)))")
        }
    }

    /// Returns the contents of a file, or nil if it cannot be read.
    package static func map(_ path: String) -> Data? {
        Self.resolve(path).flatMap { try? Data(contentsOf: URL(filePath: $0), options: .alwaysMapped) }
    }

    /// Resolves a path as the kernel does. A URL would expand `~`, and remove `..` without regard to links.
    private static func resolve(_ path: String) -> String? {
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        return String(cString: resolved)
    }

    /// Returns the file that `path` names, which may not exist yet. `hasContents` has thrown for a loop of links.
    private static func target(of path: String) -> URL? {
        let name = path.lastIndex(of: "/").map(path.index(after:)) ?? path.startIndex
        guard let directory = Self.resolve(path[..<name] + ".") else { return nil }
        let file = "\(directory)/\(path[name...])"
        guard let link = try? FileManager.default.destinationOfSymbolicLink(atPath: file) else {
            return URL(filePath: file)
        }
        return Self.target(of: link.hasPrefix("/") ? link : "\(directory)/\(link)")
    }
}

/// Why a backup cannot be read or written, with a remedy.
package struct BackupError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
