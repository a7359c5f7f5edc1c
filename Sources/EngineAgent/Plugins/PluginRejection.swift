package import DependencyEngine

/// Why a plugin was rejected. The program and the other plugins are not affected.
package struct PluginRejection: Error, Sendable, Hashable, CustomStringConvertible {
    /// What is wrong with the plugin.
    package enum Reason: Sendable, Hashable {
        /// The file cannot be opened or read. The text says why.
        case unreadable(String)
        /// The file is not a regular file, but for example a directory.
        case notAFile
        /// Another user could change the plugin's code. The text describes the unsafe owner or permission.
        case writableByOthers(String)
        /// Another user could replace the file.
        case unsafeDirectory(PluginDirectoryError)
        /// The file is larger than its limit.
        case tooLarge(bytes: Int, limit: Int)
        /// The plugin did not return its manifolds, usually because its function `graph(_:)` threw an error. The text
        /// says why.
        case entryFailed(String)
        /// The engine has rejected the manifolds of the plugin.
        case notInstalled(EngineError)
        /// Another version of the plugin is already loaded, and cannot be unloaded.
        case needsRestart
    }

    /// The plugin's file name.
    package var plugin: String
    /// What is wrong with the plugin.
    package var reason: Reason

    /// Creates a rejection of a plugin.
    package init(plugin: String, reason: Reason) {
        self.plugin = plugin
        self.reason = reason
    }

    /// One sentence that says what is wrong and what to do.
    package var description: String { "plugin \(self.plugin) \(self.problem)" }

    /// The same as `description`, without the words "plugin NAME" at its beginning.
    package var problem: String {
        switch self.reason {
        case .unreadable(let why): "cannot be read (\(why)): check its name and its permissions"
        case .notAFile: "is not a regular file: replace it with the file itself"
        case .writableByOthers(let problem):
            "\(problem), so other users could run code in this program: "
                + "change its owner to root and run chmod go-w on it"
        case .unsafeDirectory(let error): "cannot be used: \(error)"
        case .tooLarge(let bytes, let limit): "has \(bytes) bytes, but the limit is \(limit): make it smaller"
        case .needsRestart: "has changed since it was loaded: restart this program to use the new version"
        case .entryFailed(let why): "returned no manifolds: \(why)"
        case .notInstalled(let error): "cannot be installed: \(error)"
        }
    }
}
