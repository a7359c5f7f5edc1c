#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// A directory that contains plugins. Each file `*.so` is a plugin, except hidden files and files in subdirectories.
public struct PluginDirectory: Sendable, Hashable {
    /// The path of the directory.
    public var path: String

    /// Creates a reference to a directory. The directory is not accessed yet.
    public init(path: String) {
        self.path = path
    }

    /// The maximum number of plugins in a directory.
    public static let largestCount = 64

    /// Returns the file names of the plugins, sorted. The files themselves are not examined.
    public func plugins() throws(PluginDirectoryError) -> [String] {
        try self.resolved().list()
    }

    /// Returns the same directory, with a path that contains no symbolic links. Throws an error if it is not a
    /// directory, or if another user can change its content or replace it.
    func resolved() throws(PluginDirectoryError) -> PluginDirectory {
        guard let real = realpath(self.path, nil) else {
            throw errno == ENOENT ? .missing(path: self.path) : .unreadable(path: self.path, errno: errno)
        }
        defer { free(real) }
        let resolved = PluginDirectory(path: String(cString: real))
        guard try resolved.status().st_mode & S_IFMT == S_IFDIR else { throw .notADirectory(path: self.path) }
        try resolved.checkPermissions()
        return resolved
    }

    func list() throws(PluginDirectoryError) -> [String] {
        guard let directory = opendir(self.path) else { throw .unreadable(path: self.path, errno: errno) }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            guard name.hasSuffix(".so"), !name.hasPrefix(".") else { continue }
            names.append(name)
            guard names.count <= Self.largestCount else { throw .tooMany(path: self.path, limit: Self.largestCount) }
        }
        return names.sorted()
    }

    private func checkPermissions() throws(PluginDirectoryError) {
        if let problem = try self.status().writableByOthers { throw .writableByOthers(path: self.path, problem) }
        var parent = self
        while parent.path != "/" {
            parent.path = parent.path.lastIndex(of: "/").map { String(parent.path[..<$0]) } ?? ""
            if parent.path.isEmpty { parent.path = "/" }
            var status = try parent.status()
            // If a parent directory has the sticky bit, as /tmp does, other users can create files in it, but cannot
            // replace the plugin directory. So ignore that they may write to the parent directory.
            if status.st_mode & S_ISVTX != 0 { status.st_mode &= ~(S_IWGRP | S_IWOTH) }
            if let problem = status.writableByOthers { throw .writableByOthers(path: parent.path, problem) }
        }
    }

    private func status() throws(PluginDirectoryError) -> stat {
        var status = stat()
        guard stat(self.path, &status) == 0 else { throw .unreadable(path: self.path, errno: errno) }
        return status
    }
}

extension stat {
    /// Describes why other users can change the file, for example because of its permissions. Nil if only the current
    /// user and root can change it.
    fileprivate var writableByOthers: String? {
        if self.st_uid != 0, self.st_uid != geteuid() { return "belongs to user \(self.st_uid)" }
        if self.st_mode & S_IWOTH != 0 { return "is writable by all users" }
        if self.st_mode & S_IWGRP != 0 { return "is writable by group \(self.st_gid)" }
        return nil
    }
}

/// Why a directory of plugins cannot be used.
public enum PluginDirectoryError: Error, Sendable, Hashable, CustomStringConvertible {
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
    public var description: String {
        switch self {
        case .missing(let path):
            "the plugin directory \(path) does not exist: create it, or remove it from the configuration"
        case .notADirectory(let path):
            "the plugin directory \(path) is not a directory: configure the directory that contains the plugins"
        case .unreadable(let path, let code):
            "the plugin directory \(path) cannot be read (\(String(cString: strerror(code)))): check its permissions"
        case .writableByOthers(let path, let problem):
            "the plugin directory \(path) \(problem), so other users could run code in this program: "
                + "change its owner to root and run chmod go-w \(path)"
        case .tooMany(let path, let limit):
            "the plugin directory \(path) contains more than \(limit) plugins: remove some"
        }
    }
}

/// An open plugin file, which is examined before any of its code runs.
final class PluginFile {
    let size: Int
    private let descriptor: Int32

    /// Opens the file. Throws an error if this fails, if the file is not a regular one or is too large, or if other
    /// users can change it.
    init(path: String, largest: Int) throws(PluginFileError) {
        let descriptor = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else {
            throw PluginFileError(errno == ELOOP ? .notAFile : .unreadable(String(cString: strerror(errno))))
        }
        self.descriptor = descriptor
        var status = stat()
        guard fstat(descriptor, &status) == 0 else {
            self.size = 0
            throw PluginFileError(.unreadable(String(cString: strerror(errno))))
        }
        self.size = Int(status.st_size)
        guard status.st_mode & S_IFMT == S_IFREG else { throw PluginFileError(.notAFile) }
        if let problem = status.writableByOthers { throw PluginFileError(.writableByOthers(problem)) }
        guard self.size <= largest else { throw PluginFileError(.tooLarge(bytes: self.size, limit: largest)) }
    }

    deinit {
        close(self.descriptor)
    }

    /// The content of the file. Each part is read only when it is needed.
    var bytes: ElfBytes {
        ElfBytes(count: self.size) { range in
            var bytes = [UInt8](repeating: 0, count: range.count)
            var filled = 0
            while filled < bytes.count {
                let count = bytes.withUnsafeMutableBytes { buffer in
                    pread(
                        self.descriptor,
                        buffer.baseAddress.map { $0 + filled },
                        buffer.count - filled,
                        range.lowerBound + filled
                    )
                }
                if count < 0, errno == EINTR { continue }
                guard count > 0 else { return nil }
                filled += count
            }
            return bytes
        }
    }
}

struct PluginFileError: Error {
    let reason: PluginRejection.Reason

    init(_ reason: PluginRejection.Reason) {
        self.reason = reason
    }
}
