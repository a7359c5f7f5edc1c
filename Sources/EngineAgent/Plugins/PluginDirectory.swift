import Glibc
import HoldfastUtilities

/// A directory that contains plugins. Each file `*.so` is a plugin, except hidden files and files in subdirectories.
package struct PluginDirectory: Sendable, Hashable {
    /// The path of the directory.
    package var path: String

    /// Creates a reference to a directory. The directory is not accessed yet.
    package init(path: String) {
        self.path = path
    }

    /// The maximum number of plugins in a directory.
    static let largestCount = 256

    /// Returns the same directory, with a path that contains no symbolic links. Throws an error if it is not a
    /// directory.
    ///
    /// - Parameter isProtected: whether to throw also if another user can change or replace the directory.
    package func resolved(isProtected: Bool = true) throws(PluginDirectoryError) -> PluginDirectory {
        guard let path = realPath(of: self.path) else {
            throw errno == ENOENT ? .missing(path: self.path) : .unreadable(path: self.path, errno: errno)
        }
        let resolved = PluginDirectory(path: path)
        guard try resolved.status().st_mode & S_IFMT == S_IFDIR else { throw .notADirectory(path: self.path) }
        if isProtected { try resolved.checkPermissions() }
        return resolved
    }

    package func list(suffixes: [String] = [".so"]) throws(PluginDirectoryError) -> [String] {
        guard let directory = opendir(self.path) else { throw .unreadable(path: self.path, errno: errno) }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            guard suffixes.contains(where: name.hasSuffix), !name.hasPrefix(".") else { continue }
            names.append(name)
            guard names.count <= Self.largestCount else { throw .tooMany(path: self.path, limit: Self.largestCount) }
        }
        return names.sorted()
    }

    fileprivate func checkPermissions() throws(PluginDirectoryError) {
        if let problem = try self.status().writableByOthers(at: self.path) {
            throw .writableByOthers(path: self.path, problem)
        }
        var parent = self
        while parent.path != "/" {
            parent.path = parent.path.lastIndex(of: "/").map { String(parent.path[..<$0]) } ?? ""
            if parent.path.isEmpty { parent.path = "/" }
            var status = try parent.status()
            // If a parent directory has the sticky bit, as /tmp does, other users can create files in it, but cannot
            // replace the plugin directory. So ignore that they may write to the parent directory.
            if status.st_mode & S_ISVTX != 0 { status.st_mode &= ~(S_IWGRP | S_IWOTH) }
            if let problem = status.writableByOthers(at: parent.path) {
                throw .writableByOthers(path: parent.path, problem)
            }
        }
    }

    private func status() throws(PluginDirectoryError) -> stat {
        var status = stat()
        guard stat(self.path, &status) == 0 else { throw .unreadable(path: self.path, errno: errno) }
        return status
    }
}

/// Returns the absolute path without symbolic links. On failure, returns nil and sets `errno`.
package func realPath(of path: String) -> String? {
    guard let real = realpath(path, nil) else { return nil }
    defer { free(real) }
    return String(cString: real)
}

extension stat {
    /// Describes why other users can change the file, for example because of its permissions. Nil if only the current
    /// user and root can change it.
    fileprivate func writableByOthers(at path: String) -> String? {
        // Accept a file on a read-only mount, whatever its owner and mode are, because container platforms mount
        // configuration files that way. Do not rely on this inside a systemd unit. Its sandbox can make a mount
        // read-only for this process alone, while other processes can still write to it.
        var mount = statvfs()
        if getenv("INVOCATION_ID") == nil, statvfs(path, &mount) == 0, mount.f_flag & UInt(ST_RDONLY) != 0 {
            return nil
        }
        if self.st_uid != 0, self.st_uid != geteuid() {
            return "belongs to user \(self.st_uid)"
        }
        if self.st_mode & S_IWOTH != 0 { return "is writable by all users" }
        if self.st_mode & S_IWGRP != 0 { return "is writable by group \(self.st_gid)" }
        return nil
    }
}

/// Why a directory of plugins cannot be used.
package enum PluginDirectoryError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The directory does not exist.
    case missing(path: String)
    /// The path refers to a file.
    case notADirectory(path: String)
    /// The directory cannot be accessed or listed.
    case unreadable(path: String, errno: Int32)
    /// Another user could store plugins in the plugin directory, or replace it. `path` is the plugin directory or one
    /// of its parents. The text describes the unsafe owner or permission.
    case writableByOthers(path: String, String)
    /// The directory contains more than `PluginDirectory.largestCount` plugins.
    case tooMany(path: String, limit: Int)

    /// One sentence that says what is wrong and what to do.
    package var description: String {
        switch self {
        case .missing(let path):
            "the directory \(path) does not exist: create it, or remove it from the configuration"
        case .notADirectory(let path):
            "\(path) is not a directory: name the directory that contains the files"
        case .unreadable(let path, let code):
            "the directory \(path) cannot be read (\(String(cString: strerror(code)))): check its permissions"
        case .writableByOthers(let path, let problem):
            "the directory \(path) \(problem), so other users could run code in this program: "
                + "change its owner to root and run chmod go-w \(path.quotedForShell)"
        case .tooMany(let path, let limit):
            "the directory \(path) contains more than \(limit) files to load: remove some"
        }
    }
}

/// A copy of a plugin's file in memory. The loader uses only this copy, so later changes to the file have no effect on
/// it.
package struct PluginFile: Sendable {
    /// The maximum size of a shared object, in bytes.
    package static let largestSize = 256 << 20

    package let name: String
    package let path: String
    package let bytes: [UInt8]
    /// Identifies the content (FNV-1a).
    package let checksum: UInt64

    /// Reads the file. Throws an error if the file cannot be read, is not a regular file, or is too large. If the file
    /// must be protected, also throws if other users can change it.
    package init(
        _ name: String,
        in directory: PluginDirectory,
        largest: Int = Self.largestSize,
        isProtected: Bool = true
    )
        throws(PluginRejection)
    {
        func rejection(_ reason: PluginRejection.Reason) -> PluginRejection {
            PluginRejection(plugin: name, reason: reason)
        }
        (self.name, self.path) = (name, "\(directory.path)/\(name)")
        guard let real = realPath(of: self.path) else { throw rejection(.unreadable(String(cString: strerror(errno)))) }
        let descriptor = open(real, O_RDONLY | O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK)
        defer { close(descriptor) }
        var status = stat()
        guard descriptor >= 0, fstat(descriptor, &status) == 0 else {
            throw rejection(errno == ELOOP ? .notAFile : .unreadable(String(cString: strerror(errno))))
        }
        guard status.st_mode & S_IFMT == S_IFREG else { throw rejection(.notAFile) }
        if isProtected {
            if let problem = status.writableByOthers(at: real) { throw rejection(.writableByOthers(problem)) }
            // The file may be a symbolic link into another directory, so check the permissions of both directories.
            for parent in [
                directory, PluginDirectory(path: "/" + real.split(separator: "/").dropLast().joined(separator: "/")),
            ] {
                do { try parent.checkPermissions() } catch { throw rejection(.unsafeDirectory(error)) }
            }
        }
        guard status.st_size <= largest else { throw rejection(.tooLarge(bytes: Int(status.st_size), limit: largest)) }
        var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
        guard read(descriptor, &bytes, bytes.count) == bytes.count else {
            throw rejection(.unreadable("it ends too early"))
        }
        self.bytes = bytes
        self.checksum = Self.checksum(of: bytes)
    }

    package static func checksum(of bytes: [UInt8]) -> UInt64 {
        bytes.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
    }
}
