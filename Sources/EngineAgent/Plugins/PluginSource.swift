package import DependencyEngine

/// Where an agent finds the files that declare its programs and plugins.
package struct PluginSource: Sendable {
    /// An absolute path. Its symbolic links are followed again at each reload.
    package let directory: String
    /// The name of the only file, if the agent does not read the whole directory.
    package let file: String?
    /// Whether to reject `file` if other users can change it. Otherwise, it is trusted like a Makefile.
    package var protectsFile: Bool = false
    /// Other files that the user may have meant instead of `file`.
    package var ignored: [String] = []
    /// Set if the files are a stack. One invalid file then rejects all of them.
    package var rules: (any FileSetRules)?
    /// The name of a controller's worker that is ready in the Raft leader. A program may need it only under a lease.
    let raftLeadership: String?

    package init(directory: String, file: String? = nil, raftLeadership: String? = nil) {
        (self.directory, self.file, self.raftLeadership) = (absolutePath(directory), file, raftLeadership)
    }

    /// The path of the only file, or else of the directory.
    package var path: String { self.file.map(self.path(of:)) ?? self.directory }

    func path(of name: String) -> String { (self.directory == "/" ? "/" : self.directory + "/") + name }

    /// What messages call a file.
    func title(of name: String) -> String { self.rules == nil ? "plugin \(name)" : self.path(of: name) }
}

/// What `holdfast-agent` adds to the rules for the programs of any agent. Thread-safe.
package protocol FileSetRules: Sendable {
    /// Throws if the programs of all files are not a valid stack.
    func check(_ programs: ProgramSet) throws
    /// Explains that the files declare nothing, and what to add to `file`.
    func remedyForEmptySet(file: String) -> String
    func manifold(for entry: ProgramEntry, in programs: ProgramSet) throws -> Manifold
}
