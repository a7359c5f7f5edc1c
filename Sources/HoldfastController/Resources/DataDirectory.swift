/// The directory in which the controller stores the Raft log and its other files. While the worker `data-directory`
/// runs, a file lock prevents a second controller from using the directory.
package struct DataDirectory: Sendable, Hashable {
    /// The absolute path of the directory.
    package var path: String

    package init(path: String) { self.path = path }

    /// The path of the Raft log.
    package var raftLog: String { self.file("raft.db") }

    /// The path of `name` inside the directory.
    package func file(_ name: String) -> String { "\(self.path)/\(name)" }

    /// Throws if the directory has the format of another release. Call this before changing any file.
    package func checkVersion() throws { try IdentityFiles(directory: self.file("identity")).checkVersion() }
}
