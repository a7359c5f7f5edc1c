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
        /// The file is larger than `PluginLoader.largestFile`.
        case tooLarge(bytes: Int, limit: Int)
        /// The file is damaged, or not a shared object for this machine. The text says which part is wrong.
        case notAPlugin(String)
        /// The plugin does not contain a valid `PluginStamp`, so it is not known for which program it was built.
        case noStamp
        /// The plugin was built for another version of the engine.
        case otherEngine(built: String, here: String)
        /// The plugin was built by another version of the Swift compiler.
        case otherToolchain(built: String, here: String)
        /// The plugin was built for another build of this program. The texts are the build ids.
        case otherBuild(built: String, here: String)
        /// The plugin contains a second copy of the engine, or needs a library that contains one. The text is the name
        /// of this library, or nil if the copy is in the plugin itself. The plugin's manifolds would never run, because
        /// the program uses only its own copy.
        case ownEngine(in: String?)
        /// The plugin has no entry point, the C function that returns its manifolds.
        case noEntry
        /// The system's loader has rejected the plugin. The text is the loader's message.
        case notLoaded(String)
        /// The plugin did not return its manifolds, usually because its function `graph(_:)` threw an error. The text
        /// says why.
        case entryFailed(String)
        /// The engine has rejected the manifolds of the plugin. See `InstallError`.
        case notInstalled(InstallError)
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
        let rebuild = "build it again with this program's plugin SDK"
        return switch self.reason {
        case .unreadable(let why): "cannot be read (\(why)): check its name and its permissions"
        case .notAFile: "is not a regular file: replace it with the file itself"
        case .writableByOthers(let problem):
            "\(problem), so other users could run code in this program: "
                + "change its owner to root and run chmod go-w on it"
        case .unsafeDirectory(let error): "cannot be used: \(error)"
        case .tooLarge(let bytes, let limit): "has \(bytes) bytes, but the limit is \(limit): make it smaller"
        case .notAPlugin(let why): "cannot be used on this machine: \(why); \(rebuild)"
        case .needsRestart: "has changed since it was loaded: restart this program to use the new version"
        case .noStamp: "has no stamp that identifies its build: \(rebuild)"
        case .otherEngine(let built, let here):
            "was built for engine \(built), but this is engine \(here): \(rebuild)"
        case .otherToolchain(let built, let here):
            "was built by Swift \(built), but this program by Swift \(here): \(rebuild)"
        case .otherBuild(let built, let here):
            "was built for build \(built) of this program, but this is build \(here): \(rebuild)"
        case .ownEngine(let library):
            "contains its own copy of the engine\(library.map { " in \($0)" } ?? ""): "
                + "compile it only against this program's modules, and \(rebuild)"
        case .noEntry: "has no entry point \(PluginEntry.symbol): compile the SDK's Entry.swift into it"
        case .notLoaded(let why): "cannot be loaded (\(why)): \(rebuild)"
        case .entryFailed(let why): "returned no manifolds: \(why)"
        case .notInstalled(let error): "cannot be installed: \(error)"
        }
    }
}

/// Checks a plugin without running any of its code.
enum PluginInspection {
    /// Returns why a plugin must not be loaded into `host`. Returns nil if no problem was found.
    static func rejection(of bytes: ElfBytes, for host: PluginHost) -> PluginRejection.Reason? {
        do throws(ElfError) {
            let image = try ElfImage(bytes)
            guard image.isSharedObject else { return .notAPlugin("it is not a shared object") }
            let symbols = try ElfSymbols(of: image)
            let found = try Self.findSymbols(in: symbols)
            // Check this before the stamp. A plugin with its own engine often has no stamp either. The error for the
            // missing stamp would hide the real problem.
            if found.definesEngine { return .ownEngine(in: nil) }
            let engines = ["libDependencyEngine.so", "libEnginePlugins.so"]
            if let library = symbols.libraries.first(where: engines.contains) { return .ownEngine(in: library) }
            guard let built = try Self.stamp(found.stamp, in: image) else { return .noStamp }
            let here = host.stamp
            if built.engine != here.engine { return .otherEngine(built: built.engine, here: here.engine) }
            if built.toolchain != here.toolchain {
                return .otherToolchain(built: built.toolchain, here: here.toolchain)
            }
            if built.build != here.build { return .otherBuild(built: built.build, here: here.build) }
            if !found.hasEntry { return .noEntry }
            // A plugin that does not import the engine from the program must contain a hidden copy of it.
            return found.importsPluginModule ? nil : .ownEngine(in: nil)
        } catch {
            return .notAPlugin(error.reason)
        }
    }

    private struct FoundSymbols {
        var definesEngine = false
        var importsPluginModule = false
        var hasEntry = false
        var stamp: ElfSymbols.Symbol?
    }

    private static func findSymbols(in symbols: ElfSymbols) throws(ElfError) -> FoundSymbols {
        let engine = Array(EngineSymbols.engineDescriptor.utf8)
        let entryDescriptor = Array(EngineSymbols.pluginEntryDescriptor.utf8)
        let pluginModulePrefix = Array(EngineSymbols.pluginModulePrefix.utf8)
        let entry = Array(PluginEntry.symbol.utf8)
        let stamp = Array(PluginStamp.symbol.utf8)
        var found = FoundSymbols()
        try symbols.forEach { symbol in
            if !symbol.isDefined {
                if symbol.name.starts(with: pluginModulePrefix) { found.importsPluginModule = true }
            } else if symbol.name == engine[...] || symbol.name == entryDescriptor[...] {
                found.definesEngine = true
            } else if symbol.name == entry[...] {
                found.hasEntry = true
            } else if symbol.name == stamp[...] {
                found.stamp = symbol
            }
        }
        return found
    }

    private static func stamp(_ symbol: ElfSymbols.Symbol?, in image: ElfImage) throws(ElfError) -> PluginStamp? {
        guard let symbol, symbol.size > 0, symbol.size <= UInt64(PluginStamp.maximumLength) else { return nil }
        let bytes = try image.read(at: symbol.address, symbol.size)
        guard let end = bytes.firstIndex(of: 0) else { return nil }
        return PluginStamp(text: String(decoding: bytes[..<end], as: UTF8.self))
    }
}
