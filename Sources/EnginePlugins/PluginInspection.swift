/// Why a shared object cannot be loaded.
package enum SharedObjectError: Error, Hashable {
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

    /// What is wrong and what to do, as the rest of a sentence that begins with the plugin's name.
    package var problem: String {
        let rebuild = "build it again with this program's plugin SDK"
        return switch self {
        case .notAPlugin(let why): "cannot be used on this machine: \(why); \(rebuild)"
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
        }
    }
}

extension PluginHost {
    /// Checks that a plugin was built for this program, without running any of its code.
    func inspect(_ file: ElfFile) throws(SharedObjectError) {
        guard file.isSharedObject else { throw .notAPlugin("it is not a shared object") }
        let symbols = file.dynamicSymbols
        func defined(_ name: String) -> ElfFile.Symbol? { symbols.first { $0.isDefined && $0.name == name } }
        // Check this before the stamp. A plugin with its own engine often has no stamp either. The error for the
        // missing stamp would hide the real problem.
        if defined(EngineSymbols.engineDescriptor) != nil || defined(EngineSymbols.pluginEntryDescriptor) != nil {
            throw .ownEngine(in: nil)
        }
        let engines = ["libDependencyEngine.so", "libEnginePlugins.so"]
        if let library = file.libraries.first(where: engines.contains) { throw .ownEngine(in: library) }

        let bytes = defined(PluginStamp.symbol).map { file.value(of: $0, limit: PluginStamp.maximumLength) } ?? []
        guard let end = bytes.firstIndex(of: 0),
            let built = PluginStamp(text: String(decoding: bytes[..<end], as: UTF8.self))
        else { throw .noStamp }
        let here = self.stamp
        if built.engine != here.engine { throw .otherEngine(built: built.engine, here: here.engine) }
        if built.toolchain != here.toolchain { throw .otherToolchain(built: built.toolchain, here: here.toolchain) }
        if built.build != here.build { throw .otherBuild(built: built.build, here: here.build) }

        guard defined(PluginEntry.symbol) != nil else { throw .noEntry }
        // Require the plugin to import symbols of the engine from the program. If it imports none, it has a hidden copy
        // of the engine.
        guard symbols.contains(where: { !$0.isDefined && $0.name.hasPrefix(EngineSymbols.pluginModulePrefix) }) else {
            throw .ownEngine(in: nil)
        }
    }
}
